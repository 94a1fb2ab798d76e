package wire

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp/codec"
)

// PublishFlags returns the frame flags of a publication with these options.
func PublishFlags(o *codec.Options, disclose bool) (flags uint16) {
	if o.Has&codec.OptExcludeMe == 0 || o.ExcludeMe {
		flags |= FlagExcludeMe
	}
	if disclose {
		flags |= FlagDisclose
	}
	if o.Has&(codec.OptRetain|codec.OptRetainRequired|codec.OptRetainFor) != 0 &&
		(o.Retain || o.RetainRequired || o.RetainFor != 0) {
		flags |= FlagRetain
	}
	return flags
}

// FilterOf returns the six exclude and eligible lists in the options of a PUBLISH.
func FilterOf(o *codec.Options) topics.Filter {
	f := topics.Filter{
		Exclude:          o.Exclude,
		Eligible:         o.Eligible,
		ExcludeAuthID:    o.ExcludeAuthID,
		ExcludeAuthRole:  o.ExcludeAuthRole,
		EligibleAuthID:   o.EligibleAuthID,
		EligibleAuthRole: o.EligibleAuthRole,
	}

	for _, b := range [...]struct {
		opt  codec.Opt
		list topics.Lists
	}{
		{codec.OptExclude, topics.HasExclude},
		{codec.OptEligible, topics.HasEligible},
		{codec.OptExcludeAuthID, topics.HasExcludeAuthID},
		{codec.OptExcludeAuthRole, topics.HasExcludeAuthRole},
		{codec.OptEligibleAuthID, topics.HasEligibleAuthID},
		{codec.OptEligibleAuthRole, topics.HasEligibleAuthRole},
	} {
		if o.Has&b.opt != 0 {
			f.Has |= b.list
		}
	}

	f.Sort()
	return f
}
