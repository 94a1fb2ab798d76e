// Othersystems type-checks every package and test of the module, with all that they import, as the compiler
// sees them on the systems that it is given (darwin, windows, linux/arm, …). That takes seconds where building them
// takes minutes, and finds whatever does not compile there.
package main
