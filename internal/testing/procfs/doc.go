// Package procfs reads the CPU and memory use of processes and of the machine from Linux.
package procfs
