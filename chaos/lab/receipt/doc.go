// Package receipt detects duplicated, reordered and missing messages. The ledgers of the fault
// tests build on it, and each adds the rules of the guarantee that it checks.
package receipt
