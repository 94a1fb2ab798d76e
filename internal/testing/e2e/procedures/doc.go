// Package procedures follows the operator's guides on the output of kleeblatt init. Each test
// begins with histories, retained events and a ban, and checks them after a final restart of all
// nodes.
package procedures
