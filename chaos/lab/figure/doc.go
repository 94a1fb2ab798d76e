// Package figure summarizes measured durations, and compares them with their goals.
package figure
