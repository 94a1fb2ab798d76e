package pattern

import (
	"math/bits"
	"slices"
	"unsafe"
)

// The trie takes the hash five bits a level, lowest first. hashLevels levels use it up; one further level holds the clashes.
const (
	levelBits  = 5
	levelMask  = 1<<levelBits - 1
	hashLevels = (64 + levelBits - 1) / levelBits
)

// Values are pointers of type P. All that a Map is made of has the type of the pointer as its parameter, and not
// that of what it points to. And P is any, not comparable. So the compiler makes one copy of the code for all
// pointers, and not one for each kind of Map.

// exists says that there is a value: that the pointer is not nil.
func exists[P any](val *P) bool { return *(*unsafe.Pointer)(unsafe.Pointer(val)) != nil }

// hamt is a persistent hash array mapped trie from strings to values. Its structure depends on its contents alone, not on the
// order in which they came: a node below the root always holds two keys or more.
type hamt[P any] struct {
	root *hnode[P]
	n    int
}

// hnode is immutable once its batch is over, see Map.Publish. Exactly one of two: leaves and kids, or, at level
// hashLevels, clash.
type hnode[P any] struct {
	batch             uint64      // in which it was made
	ownLeaves         bool        // they were made in its batch, too
	ownKids           bool        // likewise
	leafBits, kidBits uint32      // which of the 32 places hold a leaf, which a kid: disjoint
	leaves            []leaf[P]   // in order of place
	kids              []*hnode[P] // in order of place
	clash             *rnode[P]   // keys whose hashes are equal
}

// leaf is one key with its value, which is never nil.
type leaf[P any] struct {
	key string
	val P
}

// rank is the index of the place bit among the set bits.
func rank(set, bit uint32) int { return bits.OnesCount32(set & (bit - 1)) }

// get is the value of key, nil if there is none.
func (t *hamt[P]) get(key []byte) (none P) {
	if t.root == nil {
		return none
	}
	h := hashOf(key)
	for n := t.root; ; h >>= levelBits {
		bit := uint32(1) << (h & levelMask)
		switch {
		case n.leafBits&bit != 0:
			if l := &n.leaves[rank(n.leafBits, bit)]; l.key == string(key) {
				return l.val
			}
			return none
		case n.kidBits&bit != 0:
			n = n.kids[rank(n.kidBits, bit)]
		default: // a clash node has no bits
			return n.clash.get(key)
		}
	}
}

// with is the trie in which key has the value v. Nodes of the batch are changed where they are.
func (t hamt[P]) with(key string, v P, batch uint64) hamt[P] {
	h := hashOf([]byte(key))
	l := leaf[P]{key, v}
	if t.root == nil {
		return hamt[P]{lone(l, h), 1}
	}
	root, added := t.root.with(l, h, 0, batch)
	if added {
		t.n++
	}
	t.root = root
	return t
}

// without is the trie without key. Nodes of the batch are changed where they are.
func (t hamt[P]) without(key string, batch uint64) hamt[P] {
	if t.root == nil {
		return t
	}
	root, removed := t.root.without(key, hashOf([]byte(key)), batch)
	if removed {
		t.root, t.n = root, t.n-1
	}
	return t
}

// each yields all leaves, in an order that follows from the set of keys alone, and reports whether it came to the end.
func (t *hamt[P]) each(yield func(leaf[P]) bool) bool {
	return t.root == nil || t.root.each(yield)
}

func (n *hnode[P]) each(yield func(leaf[P]) bool) bool {
	for rest := n.leafBits | n.kidBits; rest != 0; rest &= rest - 1 {
		bit := rest & -rest
		if n.leafBits&bit != 0 {
			if !yield(n.leaves[rank(n.leafBits, bit)]) {
				return false
			}
		} else if !n.kids[rank(n.kidBits, bit)].each(yield) {
			return false
		}
	}
	return n.clash.each(yield)
}

// last is the value that each yields last.
func (n *hnode[P]) last() P {
	for n.clash == nil {
		bit := uint32(1) << (bits.Len32(n.leafBits|n.kidBits) - 1)
		if n.leafBits&bit != 0 {
			return n.leaves[len(n.leaves)-1].val
		}
		n = n.kids[len(n.kids)-1]
	}
	return n.clash.last()
}

// lone is a node with one leaf; h is what is left of its hash at this level.
func lone[P any](l leaf[P], h uint64) *hnode[P] {
	return &hnode[P]{leafBits: 1 << (h & levelMask), leaves: []leaf[P]{l}}
}

// pair is the node at the given level with two leaves of different keys; ha and hb are what is left of their hashes.
func pair[P any](a, b leaf[P], ha, hb uint64, level int, batch uint64) *hnode[P] {
	if level == hashLevels {
		return &hnode[P]{clash: (*rnode[P])(nil).with(a).with(b)}
	}
	n := &hnode[P]{batch: batch, ownLeaves: batch != 0, ownKids: batch != 0}
	bitA, bitB := uint32(1)<<(ha&levelMask), uint32(1)<<(hb&levelMask)
	switch {
	case bitA == bitB:
		n.kidBits, n.kids = bitA, []*hnode[P]{pair(a, b, ha>>levelBits, hb>>levelBits, level+1, batch)}
	case bitA < bitB:
		n.leafBits, n.leaves = bitA|bitB, []leaf[P]{a, b}
	default:
		n.leafBits, n.leaves = bitA|bitB, []leaf[P]{b, a}
	}
	return n
}

// edited is n itself if it was made in this batch, else a copy that shares its leaves and kids.
func (n *hnode[P]) edited(batch uint64) *hnode[P] {
	if batch != 0 && n.batch == batch {
		return n
	}
	return &hnode[P]{batch: batch, leafBits: n.leafBits, kidBits: n.kidBits, leaves: n.leaves, kids: n.kids}
}

// splice puts with in the place of s[i:j], a list of an edited node. It changes s itself only if that is the node's own.
func splice[T any](s []T, own *bool, batch uint64, i, j int, with ...T) []T {
	n := len(s) - (j - i) + len(with)
	switch {
	case n == 0:
		return nil
	case *own:
		return slices.Replace(s, i, j, with...)
	}
	*own = batch != 0
	c := make([]T, n)
	copy(c, s[:i])
	copy(c[i:], with)
	copy(c[i+len(with):], s[j:])
	return c
}

// withKid is n with another kid at i.
func (n *hnode[P]) withKid(i int, kid *hnode[P], batch uint64) *hnode[P] {
	if n.kids[i] == kid { // which is of the batch then, as are all above it
		return n
	}
	c := n.edited(batch)
	c.kids = splice(c.kids, &c.ownKids, batch, i, i+1, kid)
	return c
}

// with is the node in which l stands; added says whether its key is new. h is what is left of its hash.
func (n *hnode[P]) with(l leaf[P], h uint64, level int, batch uint64) (m *hnode[P], added bool) {
	if n.clash != nil {
		old := n.clash.get([]byte(l.key))
		return &hnode[P]{clash: n.clash.with(l)}, !exists(&old)
	}
	bit := uint32(1) << (h & levelMask)
	i, k := rank(n.leafBits, bit), rank(n.kidBits, bit)
	if n.kidBits&bit != 0 {
		kid, added := n.kids[k].with(l, h>>levelBits, level+1, batch)
		return n.withKid(k, kid, batch), added
	}
	c := n.edited(batch)
	switch {
	case c.leafBits&bit == 0:
		c.leafBits |= bit
		c.leaves = splice(c.leaves, &c.ownLeaves, batch, i, i, l)
	case c.leaves[i].key == l.key:
		c.leaves = splice(c.leaves, &c.ownLeaves, batch, i, i+1, l)
		return c, false
	default:
		old := c.leaves[i]
		kid := pair(old, l, hashOf([]byte(old.key))>>(levelBits*(level+1)), h>>levelBits, level+1, batch)
		c.leafBits, c.kidBits = c.leafBits&^bit, c.kidBits|bit
		c.leaves = splice(c.leaves, &c.ownLeaves, batch, i, i+1)
		c.kids = splice(c.kids, &c.ownKids, batch, k, k, kid)
	}
	return c, true
}

// without is the node without key: nil if it was the only one, n itself if it was not there.
func (n *hnode[P]) without(key string, h, batch uint64) (m *hnode[P], found bool) {
	if n.clash != nil {
		rest, found := n.clash.without(key)
		if !found {
			return n, false
		}
		return &hnode[P]{clash: rest}, true
	}
	bit := uint32(1) << (h & levelMask)
	i, k := rank(n.leafBits, bit), rank(n.kidBits, bit)
	switch {
	case n.leafBits&bit != 0 && n.leaves[i].key == key:
		if n.leafBits|n.kidBits == bit {
			return nil, true
		}
		c := n.edited(batch)
		c.leafBits &^= bit
		c.leaves = splice(c.leaves, &c.ownLeaves, batch, i, i+1)
		return c, true
	case n.kidBits&bit == 0:
		return n, false
	}
	kid, found := n.kids[k].without(key, h>>levelBits, batch)
	if !found {
		return n, false
	}
	l, alone := kid.only()
	if !alone {
		return n.withKid(k, kid, batch), true
	}
	c := n.edited(batch)
	c.leafBits, c.kidBits = c.leafBits|bit, c.kidBits&^bit
	c.kids = splice(c.kids, &c.ownKids, batch, k, k+1)
	c.leaves = splice(c.leaves, &c.ownLeaves, batch, i, i, l)
	return c, true
}

// only is the one leaf of a node that has a single one.
func (n *hnode[P]) only() (l leaf[P], ok bool) {
	switch {
	case n.clash != nil:
		return n.clash.leaf, len(n.clash.kids) == 0
	case len(n.kids) == 0 && len(n.leaves) == 1:
		return n.leaves[0], true
	}
	return l, false
}

// replaced, inserted and removed are copies of s with the one change.

func replaced[T any](s []T, i int, x T) []T {
	c := make([]T, len(s))
	copy(c, s)
	c[i] = x
	return c
}

func inserted[T any](s []T, i int, x T) []T {
	c := make([]T, len(s)+1)
	copy(c, s[:i])
	c[i] = x
	copy(c[i+1:], s[i:])
	return c
}

func removed[T any](s []T, i int) []T {
	if len(s) == 1 {
		return nil
	}
	c := make([]T, len(s)-1)
	copy(c, s[:i])
	copy(c[i:], s[i+1:])
	return c
}
