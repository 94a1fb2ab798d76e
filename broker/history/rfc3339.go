package history

// parseTime parses an RFC 3339 timestamp into Unix nanoseconds. It rejects years that would
// overflow them.
func parseTime(s string) (nanos int64, ok bool) {
	const shape = "dddd-dd-ddtdd:dd:dd"
	if len(s) <= len(shape) {
		return 0, false
	}

	for i := range len(shape) {
		c := s[i]
		var fitsShape bool
		switch want := shape[i]; want {
		case 'd':
			fitsShape = c >= '0' && c <= '9'
		case 't':
			fitsShape = c|0x20 == 't'
		default:
			fitsShape = c == want
		}
		if !fitsShape {
			return 0, false
		}
	}

	year := parseDigits(s[:4])
	month := parseDigits(s[5:7])
	day := parseDigits(s[8:10])
	hour := parseDigits(s[11:13])
	minute := parseDigits(s[14:16])
	second := parseDigits(s[17:19])

	isValidMonth := year >= 1678 && year <= 2261 && month >= 1 && month <= 12
	isValidDate := isValidMonth && day >= 1 && day <= daysInMonth(year, month)
	isValidTime := hour <= 23 && minute <= 59 && second <= 59
	if !isValidDate || !isValidTime {
		return 0, false
	}

	rest := s[len(shape):]
	var fraction int64
	if rest[0] == '.' {
		n := 1
		for unit := int64(100_000_000); n < len(rest) && rest[n] >= '0' && rest[n] <= '9'; n++ {
			fraction += int64(rest[n]-'0') * unit
			unit /= 10
		}
		rest = rest[n:]
		if n == 1 {
			return 0, false
		}
	}

	offset, ok := parseUTCOffset(rest)
	seconds := ((daysFromEpochToMonth(year, month)+day-1)*24+hour)*3600 + minute*60 + second - offset*60
	return seconds*1_000_000_000 + fraction, ok
}

// parseUTCOffset parses Z or ±hh:mm into minutes.
func parseUTCOffset(s string) (minutes int64, ok bool) {
	if s == "Z" || s == "z" {
		return 0, true
	}
	if len(s) != 6 || (s[0] != '+' && s[0] != '-') || s[3] != ':' {
		return 0, false
	}
	for _, i := range [...]int{1, 2, 4, 5} {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
	}

	hours := parseDigits(s[1:3])
	rest := parseDigits(s[4:6])
	minutes = hours*60 + rest
	if s[0] == '-' {
		minutes = -minutes
	}
	return minutes, hours <= 23 && rest <= 59
}

func parseDigits(s string) (n int64) {
	for i := range len(s) {
		n = n*10 + int64(s[i]-'0')
	}
	return n
}

func daysInMonth(year, month int64) int64 {
	switch {
	case month == 2 && ((year%4 == 0 && year%100 != 0) || year%400 == 0):
		return 29
	case month == 2:
		return 28
	case month == 4 || month == 6 || month == 9 || month == 11:
		return 30
	}
	return 31
}

// daysFromEpochToMonth returns the days from 1970 to the first of the month. Years are counted from
// March, as in codec.AppendTime.
func daysFromEpochToMonth(year, month int64) int64 {
	m := month - 3
	if m < 0 {
		m += 12
		year--
	}
	return year*365 + year/4 - year/100 + year/400 + (153*m+2)/5 - 719_468
}
