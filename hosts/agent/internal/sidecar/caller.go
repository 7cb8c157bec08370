package sidecar

import (
	"net"
	"sync"

	"nekoq/services/errs"
)

// Users tells the users of an app from the other users of the host. Has is called concurrently.
type Users interface {
	Has(uid int) bool
}

// admission returns a function that tells why a new connection may not call with the app's token, or nil.
//
// It asks for the socket's owner now, because the kernel forgets that when the caller closes the socket. The rest
// may have to look at the app's processes, so it waits for the first request and holds up no other connection.
func (r *route) admission(conn net.Conn) func() error {
	uid, err := r.ownerOf(conn)

	return sync.OnceValue(func() error {
		rejection := r.judgeCaller(uid, err)
		if rejection != nil {
			r.rejectionLog.Do(func() { r.logger.Warn("the sidecar rejects a caller", "error", rejection) })
		}
		return rejection
	})
}

// judgeCaller judges the outcome of a search for a socket's owner.
func (r *route) judgeCaller(uid int, err error) error {
	switch {
	case err != nil:
		return errs.New(errs.Forbidden, "the sidecar of app %s serves only root and the app's users, and cannot tell who calls: %v", r.app, err)
	case uid == 0 || r.users.Has(uid):
		return nil
	}
	return errs.New(errs.Forbidden, "the user with ID %d may not call through the sidecar of app %s; "+
		"call as root or as a user that the app's processes run as, or name the user in the app's field user", uid, r.app)
}
