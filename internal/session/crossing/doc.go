// Package crossing names the reasons for which a session waits, and the limits and pauses that it
// can meet meanwhile. Each of these mechanisms is simple alone, and faults arise where two meet. So
// the workers count the pairs, and the simulator reports those that its runs have not tried.
package crossing
