package systems

import "testing"

// A link is counted once, at the accepting node. Listeners, closing connections
// and other processes' sockets are not counted.
func TestAccepted(t *testing.T) {
	const tcp = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:5277 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 10 2 0 100 0 0 10 0
   1: 0100007F:5277 0100007F:C001 01 00000000:00000000 00:00000000 00000000     0        0 11 2 0 100 0 0 10 0
   2: 0100007F:C001 0100007F:5277 01 00000000:00000000 00:00000000 00000000     0        0 12 2 0 100 0 0 10 0
   3: 0100007F:5277 0100007F:C002 08 00000000:00000000 00:00000000 00000000     0        0 13 2 0 100 0 0 10 0
   4: 0100007F:5277 0100007F:C003 01 00000000:00000000 00:00000000 00000000     0        0 99 2 0 100 0 0 10 0
`
	const unix = `Num       RefCount Protocol Flags    Type St Inode Path
0000000000000000: 00000002 00000000 00010000 0001 01 20 @kleeblatt-1f
0000000000000000: 00000003 00000000 00000000 0001 03 21 @kleeblatt-1f
0000000000000000: 00000003 00000000 00000000 0001 03 22
0000000000000000: 00000003 00000000 00000000 0001 03 23 @another
0000000000000000: 00000003 00000000 00000000 0001 03 98 @kleeblatt-1f
`
	own := map[string]bool{
		"10": true,
		"11": true,
		"12": true,
		"13": true,
		"20": true,
		"21": true,
		"22": true,
		"23": true,
	}
	if n := accepted(tcp, unix, 0x5277, own); n != 2 {
		t.Errorf("%d connections, want one TCP and one Unix socket connection", n)
	}
}
