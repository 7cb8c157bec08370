//go:build !linux

package sockowner

import (
	"errors"
	"net"
)

// Peer fails: it needs Linux.
func Peer(net.Conn) (uid int, err error) {
	return 0, errors.New("only Linux tells the owner of a socket")
}
