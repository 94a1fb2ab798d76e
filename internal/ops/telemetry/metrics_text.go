package telemetry

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// Metrics returns the response of /metrics, in the Prometheus text format, version 0.0.4. A metric
// without values still gets its HELP and TYPE lines, so that even an idle node lists all metrics.
func (s *Sample) Metrics() (dst []byte) {
	for i := range countersAndGauges {
		m := &countersAndGauges[i]
		dst = appendHelpAndType(dst, m.name, m.kind, m.help)
		m.emitValues(s, func(label string, value float64) {
			dst = appendSample(dst, m.name, value, m.labelName, label)
		})
	}

	for i := range histograms {
		h := &histograms[i]
		dst = appendHelpAndType(dst, h.name, "histogram", h.help)
		dst = appendHistogram(dst, h.name, s.sumHistogram(h.read))
	}
	return s.appendPerURIMetrics(dst)
}

// NodeMetrics returns the text of /metrics without the metrics of the process and the Go runtime,
// which a program that embeds the node reports itself.
func NodeMetrics(all []byte) (text []byte) {
	isNodeMetric := false
	for line := range bytes.Lines(all) {
		if name, startsMetric := bytes.CutPrefix(line, []byte("# HELP ")); startsMetric {
			isNodeMetric = bytes.HasPrefix(name, []byte("kleeblatt_"))
		}
		if isNodeMetric {
			text = append(text, line...)
		}
	}
	return text
}

func appendHelpAndType(dst []byte, name string, typ metricType, help string) []byte {
	return append(dst, "# HELP "+name+" "+help+"\n# TYPE "+name+" "+string(typ)+"\n"...)
}

// appendSample appends one line with a metric's name, labels and value. The labels parameter
// alternates label names and values. If the first name is "", no labels are written.
func appendSample(dst []byte, name string, value float64, labels ...string) []byte {
	dst = append(dst, name...)
	if len(labels) > 0 && labels[0] != "" {
		separator := "{"
		for i := 0; i < len(labels); i += 2 {
			dst = append(dst, separator+labels[i]+`="`...)
			dst = appendLabelValue(dst, labels[i+1])
			dst = append(dst, '"')
			separator = ","
		}
		dst = append(dst, '}')
	}

	dst = append(dst, ' ')
	dst = appendSampleValue(dst, value)
	return append(dst, '\n')
}

// appendLabelValue appends an escaped label value. A label may contain any character, because
// clients choose the names of realms that are created from a template. The Prometheus format has no
// escape for control characters, so each byte of an unprintable character is written as # and two
// hex digits. A realm name cannot contain #, so different realms still get different labels.
func appendLabelValue(dst []byte, s string) []byte {
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == '\\' || r == '"':
			dst = append(dst, '\\', s[0])
		case r == '\n':
			dst = append(dst, '\\', 'n')
		case unicode.IsGraphic(r) && (r != utf8.RuneError || n > 1):
			dst = append(dst, s[:n]...)
		default:
			for i := range n {
				dst = hex.AppendEncode(append(dst, '#'), []byte{s[i]})
			}
		}
		s = s[n:]
	}
	return dst
}

// appendSampleValue writes a sample's value. Integers are written without an exponent, for
// readability.
func appendSampleValue(dst []byte, v float64) []byte {
	const exact = 1 << 53
	if v >= 0 && v < exact && v == float64(uint64(v)) {
		return strconv.AppendUint(dst, uint64(v), 10)
	}
	return strconv.AppendFloat(dst, v, 'g', -1, 64)
}
