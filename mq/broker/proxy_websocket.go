package broker

import (
	"sync"
	"time"
)

// webSocketProxy is the proxy for the WebSocket port. As on the other listeners, new connections wait
// while no file descriptors are available.
type webSocketProxy struct {
	proxy
	addresses sync.Map // the server's client ID → the client's real address
}

// lingerTime is how long a closed connection still counts towards the limit. Package net/http keeps the
// descriptor for half a second after it has rejected a large request.
const lingerTime = time.Second

// addressOf returns the real address of a client that logged in through the proxy, and fallback for any other client.
func (w *webSocketProxy) addressOf(id uint64, fallback string) string {
	if remoteAddr, ok := w.addresses.Load(id); ok {
		return remoteAddr.(string)
	}
	return fallback
}
