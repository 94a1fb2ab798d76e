package plugin

// SizeMax is how long the file of a module may be, in bytes.
const SizeMax = 4 << 20

// Description is what `kleeblatt check` tells of a plugin.
type Description struct {
	// ABI is the version of the interface that the module was written for.
	ABI int
	// Exports and Imports are the names that the router knows among those of the module.
	Exports, Imports []string
	// Size is the length of the file in bytes, and Functions how many functions are in it.
	Size, Functions int
	// MemoryMin and MemoryMax are what an instance has at the beginning and may have, in bytes.
	MemoryMin, MemoryMax uint64
	// Compiled says that it runs as machine code. Otherwise it is interpreted: slower, with the same verdicts.
	Compiled bool
}

// Counter is something that a plugin counts by itself.
type Counter struct {
	Name  string
	Value uint64
}
