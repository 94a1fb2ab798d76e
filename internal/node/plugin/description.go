package plugin

// MaxModuleBytes limits the size of a module's file.
const MaxModuleBytes = 4 << 20

// Description holds the facts about a plugin that `kleeblatt check` prints.
type Description struct {
	// ABIVersion is the version of the interface that the module was written for.
	ABIVersion int
	// Exports and Imports are the module's exported and imported names that belong to the plugin
	// ABI.
	Exports, Imports []string
	// FileBytes is the length of the module's file, and FunctionCount is the number of functions
	// that the module defines.
	FileBytes, FunctionCount int
	// InitialMemoryBytes and MaxMemoryBytes are the initial and the maximum memory of an instance,
	// in bytes.
	InitialMemoryBytes, MaxMemoryBytes uint64
	// RunsAsMachineCode is true if the plugin runs as machine code. Otherwise it is interpreted,
	// which is slower but gives the same verdicts.
	RunsAsMachineCode bool
}

// Counter is a metric that a plugin defines and increments with kb.count.
type Counter struct {
	Name  string
	Value uint64
}
