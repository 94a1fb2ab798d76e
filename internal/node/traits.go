package node

import (
	"fmt"
	"strconv"
	"strings"
)

// traits are what a node announces about itself in its membership tags. Nodes of release 0.2 announce none.
type traits struct {
	tables, retained int64 // its budgets
	ephemeral        bool  // its name was generated for this process, so it cannot restart under that name
}

// traitUnit is the granularity of the budgets in the tag, which has to be short.
const traitUnit = 1 << 10

func (n *Node) traits() traits {
	return traits{tables: n.budgets.tables, retained: n.budgets.retained, ephemeral: !n.cfg.NameSaid && n.cfg.Data == ""}
}

// String returns the tag: both budgets in base 36, and the flags.
func (t traits) String() string {
	flags := ""
	if t.ephemeral {
		flags = "e"
	}
	return fmt.Sprintf("%s.%s.%s", strconv.FormatInt(t.tables/traitUnit, 36), strconv.FormatInt(t.retained/traitUnit, 36), flags)
}

// parseTraits reads a tag. It ignores further fields and flags, and budgets that it cannot read.
func parseTraits(tag string) (t traits) {
	fields := strings.Split(tag, ".")
	if len(fields) < 3 {
		return t
	}
	tables, err1 := strconv.ParseUint(fields[0], 36, 48)
	retained, err2 := strconv.ParseUint(fields[1], 36, 48)
	if err1 == nil && err2 == nil && tables > 0 && retained > 0 {
		t.tables, t.retained = int64(tables)*traitUnit, int64(retained)*traitUnit
	}
	t.ephemeral = strings.Contains(fields[2], "e")
	return t
}
