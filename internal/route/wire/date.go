package wire

import (
	"math"

	"kleeblatt/internal/route/topics"
)

// A publication's date travels as the only item of Filter.Eligible, without topics.HasEligible.
// That list is free, because no history records a publication with the option eligible.

// FlagDated in a publication means that the frame includes the Date field. It cannot be combined
// with topics.HasEligible. It shares its bit with a flag of calls.
const FlagDated = FlagCallerSupportsPassthru

// filterFlags are the flags whose fields are encoded among the lists of the filter.
const filterFlags = FlagDated | FlagVersioned

// appendFilterAndDate encodes a publication that has a filter, or one of filterFlags.
func appendFilterAndDate(dst []byte, f *Frame) []byte {
	var filter topics.Filter
	if f.Filter.Has != 0 { // otherwise the lists may be left over from another frame
		filter = f.Filter
	}

	dst = appendUint(dst, uint64(filter.Has))
	dst = AppendIDs(dst, filter.Exclude)
	if f.Flags&FlagDated != 0 {
		dst = AppendIDs(dst, []uint64{uint64(f.Date)})
	} else {
		dst = AppendIDs(dst, filter.Eligible)
	}

	dst = appendTexts(dst, filter.ExcludeAuthID)
	dst = appendRolesAndVersion(dst, filter.ExcludeAuthRole, f)
	dst = appendTexts(dst, filter.EligibleAuthID)
	return appendTexts(dst, filter.EligibleAuthRole)
}

// readFilterAndDate decodes the output of appendFilterAndDate. A stored frame can have FlagDated
// without the lists of a filter. The publication then has no date.
func (r *Reader) readFilterAndDate(f *Frame) {
	if f.Flags&flagFilter == 0 {
		f.Flags &^= filterFlags
		return
	}

	r.readFilter(f)
	if f.Flags&FlagDated == 0 {
		return
	}

	list := f.Filter.Eligible
	if f.Filter.Has&topics.HasEligible != 0 || len(list) != 1 || list[0] > math.MaxInt64 {
		f.Flags &^= FlagDated
		return
	}
	f.Date = int64(list[0])
	f.Filter.Eligible = list[:0]
}
