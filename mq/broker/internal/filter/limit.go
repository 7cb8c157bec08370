package filter

import (
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/auth"
)

// tooManyConnections is nats-server's error at its own limit. Clients know it by its text.
const tooManyConnections = "-ERR 'maximum connections exceeded'\r\n"

// rejectTimeout limits the write of tooManyConnections.
const rejectTimeout = time.Second

// TakePlace counts a client that has authenticated towards mq.nats.max_connections and the limit of its virtual
// host, until its connection ends. If there is no place, it tells the client, and the caller must close the connection.
func (f *Filter) TakePlace(p *auth.Principal) error {
	if f.release.Load() != nil {
		return nil
	}

	release, err := f.admit(p)
	if err != nil {
		f.sendTooManyConnections()
		return err
	}

	f.release.Store(&release)
	if wake.IsClosed(f.closed) {
		release()
	}
	return nil
}

// admit returns a function that may be called more than once. The virtual host is asked first, because the
// listener's limit can close another client's connection to make room.
func (f *Filter) admit(p *auth.Principal) (release func(), err error) {
	leaveHost, err := f.deps.EnterHost(p.Name)
	if err != nil {
		return nil, err
	}

	leaveListener, err := f.deps.Connections.Admit(f.conn, p)
	if err != nil {
		leaveHost()
		return nil, err
	}

	return sync.OnceFunc(func() {
		leaveListener()
		leaveHost()
	}), nil
}

func (f *Filter) releasePlace() {
	if release := f.release.Load(); release != nil {
		(*release)()
	}
}

// sendTooManyConnections writes past the server, which has nothing to send between its INFO and the end of the login.
func (f *Filter) sendTooManyConnections() {
	message := []byte(tooManyConnections)
	if f.proxied {
		message = append([]byte{finalFrame | binaryFrame, byte(len(message))}, message...)
	}

	_ = f.conn.SetWriteDeadline(time.Now().Add(rejectTimeout))
	_, _ = f.conn.Write(message) // the connection ends either way
}
