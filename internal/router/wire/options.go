package wire

import (
	"kleeblatt/broker"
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
func FilterOf(o *codec.Options) broker.Filter {
	f := broker.Filter{
		Exclude:          o.Exclude,
		Eligible:         o.Eligible,
		ExcludeAuthID:    o.ExcludeAuthID,
		ExcludeAuthRole:  o.ExcludeAuthRole,
		EligibleAuthID:   o.EligibleAuthID,
		EligibleAuthRole: o.EligibleAuthRole,
	}

	for _, b := range [...]struct {
		opt  codec.Opt
		list broker.Lists
	}{
		{codec.OptExclude, broker.HasExclude},
		{codec.OptEligible, broker.HasEligible},
		{codec.OptExcludeAuthID, broker.HasExcludeAuthID},
		{codec.OptExcludeAuthRole, broker.HasExcludeAuthRole},
		{codec.OptEligibleAuthID, broker.HasEligibleAuthID},
		{codec.OptEligibleAuthRole, broker.HasEligibleAuthRole},
	} {
		if o.Has&b.opt != 0 {
			f.Has |= b.list
		}
	}

	f.Sort()
	return f
}
