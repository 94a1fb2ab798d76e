package topics

// tree is an immutable AVL tree. nil is the empty tree. Its methods find a position with a function
// compare, which returns whether that position is before (negative), at or after a given value.
type tree[T any] struct {
	value         T
	left, right   *tree[T]
	subtreeHeight int
}

func (t *tree[T]) height() int {
	if t == nil {
		return 0
	}
	return t.subtreeHeight
}

func newTree[T any](left *tree[T], value T, right *tree[T]) *tree[T] {
	return &tree[T]{value, left, right, 1 + max(left.height(), right.height())}
}

// newBalancedTree returns a tree of left, value and right. It rotates the nodes if the heights of
// the two subtrees differ by two.
func newBalancedTree[T any](left *tree[T], value T, right *tree[T]) *tree[T] {
	switch difference := left.height() - right.height(); {
	case difference > 1 && left.left.height() >= left.right.height():
		return newTree(left.left, left.value, newTree(left.right, value, right))
	case difference > 1:
		top := left.right
		return newTree(newTree(left.left, left.value, top.left), top.value, newTree(top.right, value, right))
	case difference < -1 && right.right.height() >= right.left.height():
		return newTree(newTree(left, value, right.left), right.value, right.right)
	case difference < -1:
		top := right.left
		return newTree(newTree(left, value, top.left), top.value, newTree(top.right, right.value, right.right))
	}
	return newTree(left, value, right)
}

// with returns a tree that has value at the position, in place of any other value there.
func (t *tree[T]) with(value T, compare func(T) int) *tree[T] {
	if t == nil {
		return newTree(nil, value, nil)
	}

	switch order := compare(t.value); {
	case order < 0:
		return newBalancedTree(t.left.with(value, compare), t.value, t.right)
	case order > 0:
		return newBalancedTree(t.left, t.value, t.right.with(value, compare))
	}
	return newTree(t.left, value, t.right)
}

// without returns a tree that has no value at the position.
func (t *tree[T]) without(compare func(T) int) *tree[T] {
	if t == nil {
		return nil
	}

	switch order := compare(t.value); {
	case order < 0:
		return newBalancedTree(t.left.without(compare), t.value, t.right)
	case order > 0:
		return newBalancedTree(t.left, t.value, t.right.without(compare))
	case t.right == nil:
		return t.left
	}

	right, next := t.right.cutFirst()
	return newBalancedTree(t.left, next, right)
}

// cutFirst splits the first value off a tree that is not empty.
func (t *tree[T]) cutFirst() (rest *tree[T], first T) {
	if t.left == nil {
		return t.right, t.value
	}

	left, first := t.left.cutFirst()
	return newBalancedTree(left, t.value, t.right), first
}

// get returns the value at the position, or the zero value.
func (t *tree[T]) get(compare func(T) int) (value T) {
	for t != nil {
		switch order := compare(t.value); {
		case order < 0:
			t = t.left
		case order > 0:
			t = t.right
		default:
			return t.value
		}
	}
	return value
}

// last returns the last value of a tree that is not empty.
func (t *tree[T]) last() T {
	for t.right != nil {
		t = t.right
	}
	return t.value
}

// ascendFrom yields the values from the position on, in order. It returns false if yield has
// returned false.
func (t *tree[T]) ascendFrom(compare func(T) int, yield func(T) bool) bool {
	if t == nil {
		return true
	}
	if compare(t.value) <= 0 && !(t.left.ascendFrom(compare, yield) && yield(t.value)) {
		return false
	}
	return t.right.ascendFrom(compare, yield)
}

// ascend yields all values in order. It returns false if yield has returned false.
func (t *tree[T]) ascend(yield func(T) bool) bool {
	return t == nil || (t.left.ascend(yield) && yield(t.value) && t.right.ascend(yield))
}

// descend is like ascend, in reverse order.
func (t *tree[T]) descend(yield func(T) bool) bool {
	return t == nil || (t.right.descend(yield) && yield(t.value) && t.left.descend(yield))
}
