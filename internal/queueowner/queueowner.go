// Package queueowner puts the owner of a server-named queue into the queue's name. The owner can then
// neither change nor be unknown to a node that lags, and a permission check needs no lookup.
package queueowner

import (
	"crypto/sha256"
	"fmt"
)

const (
	Generated = "amq.gen-"      // starts the names that the server chooses
	Owned     = Generated + "~" // starts those with an owner; RabbitMQ and earlier releases use no ~
)

// Prefix returns the start of a user's names, and must never change. created is the auth revision that
// created the user, who is "" without authentication.
func Prefix(user string, created uint64) string {
	if user == "" {
		return Generated
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", created, user))
	return fmt.Sprintf("%s%x-", Owned, sum[:12])
}
