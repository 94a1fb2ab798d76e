package pattern

import (
	"math/bits"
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

// hnode is immutable once its batch is over, see Map.Publish. A large trie has a node for every third key, so a node is packed into
// 32 bytes: its lists have no length and capacity, and a node at level hashLevels, which has no places, uses kids for its clash.
type hnode[P any] struct {
	stamp             uint64     // the batch in which it was made, shifted above ownLeaves and ownKids
	leafBits, kidBits uint32     // which of the 32 places hold a leaf, which a kid: disjoint
	leaves            *leaf[P]   // the first of one per bit in leafBits, in order of place
	kids              **hnode[P] // likewise for kidBits
}

// These bits of hnode.stamp are set if that list was made in the node's batch, too.
const (
	ownLeaves = 1 << iota
	ownKids
	ownBits = iota
)

// clashNode returns the node for keys whose hashes are equal.
func clashNode[P any](keys *rnode[P]) *hnode[P] {
	return &hnode[P]{kids: (**hnode[P])(unsafe.Pointer(keys))}
}

// clash returns the keys of a clashNode, and nil for any other node.
func (n *hnode[P]) clash() *rnode[P] {
	if n.leafBits|n.kidBits != 0 {
		return nil
	}
	return (*rnode[P])(unsafe.Pointer(n.kids))
}

// leaf returns the leaf at a place. bit must be set in leafBits.
func (n *hnode[P]) leaf(bit uint32) *leaf[P] {
	return (*leaf[P])(unsafe.Add(unsafe.Pointer(n.leaves), uintptr(rank(n.leafBits, bit))*unsafe.Sizeof(*n.leaves)))
}

// kid returns the kid at a place. bit must be set in kidBits.
func (n *hnode[P]) kid(bit uint32) *hnode[P] {
	return *(**hnode[P])(unsafe.Add(unsafe.Pointer(n.kids), uintptr(rank(n.kidBits, bit))*unsafe.Sizeof(n)))
}

// setLeaf sets the leaf at a place of an edited node, or removes it if none is given.
func (n *hnode[P]) setLeaf(bit uint32, l ...leaf[P]) {
	n.leaves = splice(n.leaves, &n.leafBits, &n.stamp, ownLeaves, bit, l)
}

// setKid is like setLeaf for a kid.
func (n *hnode[P]) setKid(bit uint32, kid ...*hnode[P]) {
	n.kids = splice(n.kids, &n.kidBits, &n.stamp, ownKids, bit, kid)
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
			if l := n.leaf(bit); l.key == string(key) {
				return l.val
			}
			return none
		case n.kidBits&bit != 0:
			n = n.kid(bit)
		default: // a clash node has no bits
			return n.clash().get(key)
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

// eachInShard yields the leaves whose hashes have shard as their lowest bits, which select the places of the first two levels.
func (t *hamt[P]) eachInShard(shard uint64, yield func(leaf[P]) bool) {
	n := t.root
	if n == nil {
		return
	}
	for level := range 2 {
		bit := uint32(1) << (shard >> (level * levelBits) & levelMask)
		if n.leafBits&bit != 0 && hashOf([]byte(n.leaf(bit).key))%Shards == shard {
			yield(*n.leaf(bit))
		}
		if n.kidBits&bit == 0 {
			return
		}
		n = n.kid(bit)
	}
	n.each(yield)
}

func (n *hnode[P]) each(yield func(leaf[P]) bool) bool {
	for rest := n.leafBits | n.kidBits; rest != 0; rest &= rest - 1 {
		bit := rest & -rest
		if n.leafBits&bit != 0 {
			if !yield(*n.leaf(bit)) {
				return false
			}
		} else if !n.kid(bit).each(yield) {
			return false
		}
	}
	return n.clash().each(yield)
}

// last is the value that each yields last.
func (n *hnode[P]) last() P {
	for n.clash() == nil {
		bit := uint32(1) << (bits.Len32(n.leafBits|n.kidBits) - 1)
		if n.leafBits&bit != 0 {
			return n.leaf(bit).val
		}
		n = n.kid(bit)
	}
	return n.clash().last()
}

// lone is a node with one leaf; h is what is left of its hash at this level.
func lone[P any](l leaf[P], h uint64) *hnode[P] {
	return &hnode[P]{leafBits: 1 << (h & levelMask), leaves: &l}
}

// pair is the node at the given level with two leaves of different keys; ha and hb are what is left of their hashes.
func pair[P any](a, b leaf[P], ha, hb uint64, level int, batch uint64) *hnode[P] {
	if level == hashLevels {
		return clashNode((*rnode[P])(nil).with(a).with(b))
	}
	n := new(hnode[P])
	if batch != 0 {
		n.stamp = batch<<ownBits | ownLeaves | ownKids
	}
	bitA, bitB := uint32(1)<<(ha&levelMask), uint32(1)<<(hb&levelMask)
	switch {
	case bitA == bitB:
		n.kidBits, n.kids = bitA, new(pair(a, b, ha>>levelBits, hb>>levelBits, level+1, batch))
	case bitA < bitB:
		n.leafBits, n.leaves = bitA|bitB, &[]leaf[P]{a, b}[0]
	default:
		n.leafBits, n.leaves = bitA|bitB, &[]leaf[P]{b, a}[0]
	}
	return n
}

// edited is n itself if it was made in this batch, else a copy that shares its leaves and kids.
func (n *hnode[P]) edited(batch uint64) *hnode[P] {
	if batch != 0 && n.stamp>>ownBits == batch {
		return n
	}
	return &hnode[P]{stamp: batch << ownBits, leafBits: n.leafBits, kidBits: n.kidBits, leaves: n.leaves, kids: n.kids}
}

// splice replaces the item at the place bit, if any, by the one in with, if any. The list starts at first and has one item
// per bit in set. splice updates set and returns the new list. It changes the list in place only if the node owns it and it
// does not grow.
func splice[T any](first *T, set *uint32, stamp *uint64, own uint64, bit uint32, with []T) *T {
	s := unsafe.Slice(first, bits.OnesCount32(*set))
	i, tail := rank(*set, bit), s[rank(*set, bit)+bits.OnesCount32(*set&bit):]
	if *set &^= bit; len(with) > 0 {
		*set |= bit
	}
	n, c := i+len(with)+len(tail), s
	if n == 0 {
		return nil
	}
	if *stamp&own == 0 || n > len(s) {
		c = make([]T, n)
		copy(c, s[:i])
		if *stamp != 0 { // outside of a batch, nothing is changed in place
			*stamp |= own
		}
	}
	copy(c[i+len(with):], tail)
	copy(c[i:], with)
	clear(c[n:])
	return &c[0]
}

// withKid is n with another kid at the place bit.
func (n *hnode[P]) withKid(bit uint32, kid *hnode[P], batch uint64) *hnode[P] {
	if n.kid(bit) == kid { // which is of the batch then, as are all above it
		return n
	}
	c := n.edited(batch)
	c.setKid(bit, kid)
	return c
}

// with is the node in which l stands; added says whether its key is new. h is what is left of its hash.
func (n *hnode[P]) with(l leaf[P], h uint64, level int, batch uint64) (m *hnode[P], added bool) {
	if n.clash() != nil {
		old := n.clash().get([]byte(l.key))
		return clashNode(n.clash().with(l)), !exists(&old)
	}
	bit := uint32(1) << (h & levelMask)
	if n.kidBits&bit != 0 {
		kid, added := n.kid(bit).with(l, h>>levelBits, level+1, batch)
		return n.withKid(bit, kid, batch), added
	}
	c := n.edited(batch)
	switch {
	case c.leafBits&bit == 0:
		c.setLeaf(bit, l)
	case c.leaf(bit).key == l.key:
		c.setLeaf(bit, l)
		return c, false
	default:
		old := *c.leaf(bit)
		c.setLeaf(bit)
		c.setKid(bit, pair(old, l, hashOf([]byte(old.key))>>(levelBits*(level+1)), h>>levelBits, level+1, batch))
	}
	return c, true
}

// without is the node without key: nil if it was the only one, n itself if it was not there.
func (n *hnode[P]) without(key string, h, batch uint64) (m *hnode[P], found bool) {
	if n.clash() != nil {
		rest, found := n.clash().without(key)
		if !found {
			return n, false
		}
		return clashNode(rest), true
	}
	bit := uint32(1) << (h & levelMask)
	switch {
	case n.leafBits&bit != 0 && n.leaf(bit).key == key:
		if n.leafBits|n.kidBits == bit {
			return nil, true
		}
		c := n.edited(batch)
		c.setLeaf(bit)
		return c, true
	case n.kidBits&bit == 0:
		return n, false
	}
	kid, found := n.kid(bit).without(key, h>>levelBits, batch)
	if !found {
		return n, false
	}
	l, alone := kid.only()
	if !alone {
		return n.withKid(bit, kid, batch), true
	}
	c := n.edited(batch)
	c.setKid(bit)
	c.setLeaf(bit, l)
	return c, true
}

// only is the one leaf of a node that has a single one.
func (n *hnode[P]) only() (l leaf[P], ok bool) {
	switch {
	case n.clash() != nil:
		return n.clash().leaf, len(n.clash().kids) == 0
	case n.kidBits == 0 && bits.OnesCount32(n.leafBits) == 1:
		return *n.leaves, true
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
