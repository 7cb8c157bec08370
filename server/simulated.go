package server

import (
	"context"
	"net"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// Network is a replacement for TCP. Its addresses are of type *net.TCPAddr.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// useNetwork routes the node's connections through Deps.Network, if there is one.
func (a *App) useNetwork() error {
	network := a.deps.Network
	if network == nil {
		return nil
	}
	for _, d := range []door{natsDoor, dnsDoor, pushDoor} {
		if addr := d.listen(a); addr != "" {
			return errs.Invalid(d.key, addr, `"" together with Deps.Network, because this listener needs real sockets`)
		}
	}

	a.doors.Listen, a.outgoing.Connect = network.Listen, network.Dial
	if a.deps.DialPeer == nil {
		a.deps.DialPeer = network.Dial
	}
	return nil
}

// stateFaults applies Deps.BeforeSync to the state file.
func (a *App) stateFaults() (faults state.Faults) {
	if a.deps.BeforeSync != nil {
		faults.BeforeCommit = func() error {
			a.deps.BeforeSync()
			return nil
		}
	}
	return faults
}
