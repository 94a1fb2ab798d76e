package tables

import "kleeblatt/internal/route"

// Tells reports whether the directory has a session of the node.
//
// Deprecated: Use [Directory.Of].
func (d *Directory) Tells(node route.NodeSlot) bool { return d.Of(node) > 0 }
