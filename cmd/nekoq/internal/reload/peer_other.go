//go:build !linux

package reload

import (
	"errors"
	"net"
)

const hasAbstractSockets = false

func peerOf(*net.UnixConn) (pid, uid int, err error) { return 0, 0, errors.ErrUnsupported }
