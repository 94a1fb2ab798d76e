// Package limits tests that nodes keep their memory budgets, that one user cannot exhaust a shared
// pool, that a realm costs little, and that a full node keeps serving its polling pages.
package limits
