package broker

import (
	"context"
	"strconv"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/grant"
	"nekoq/services/auth"
	"nekoq/services/console"
	peerapi "nekoq/services/peer/api"
)

// DiskUsers returns the event logs and streams of which this node has a copy in files.
func (d *Door) DiskUsers() (users []console.DiskUser) {
	for name, size := range d.supervisor.monitor.Sizes() {
		user := console.DiskUser{
			Kind: peerapi.DiskStream, Name: name, Bytes: size.LocalBytes,
			Action: auth.Admin, Resource: grant.ResourceOf("nats", ""), // as for JetStream's own list
		}
		if d.deps.Service.IsLog(name) {
			user.Kind = peerapi.DiskEventLog
			user.Action = auth.Read
			user.Resource = grant.ResourceOf("topic", name)
		}
		users = append(users, user)
	}
	return users
}

// externalListTimeout keeps a list of topics from waiting long for an external cluster.
const externalListTimeout = 2 * time.Second

// StreamContents returns what the streams hold, by name. It omits those that do not respond, and may be a few seconds old.
func (d *Door) StreamContents(ctx context.Context) map[string]*api.Kept {
	contents := map[string]*api.Kept{}
	external := d.logs.ExternalClient()
	if external == nil {
		for name, size := range d.supervisor.monitor.Sizes() {
			contents[name] = keptOf(size.State.Msgs, size.State.Bytes, size.State.FirstSeq, size.State.LastSeq)
		}
		return contents
	}

	ctx, cancel := context.WithTimeout(ctx, externalListTimeout)
	defer cancel()
	for info := range external.ListStreams(ctx).Info() {
		contents[info.Config.Name] = keptOf(info.State.Msgs, info.State.Bytes, info.State.FirstSeq, info.State.LastSeq)
	}
	return contents
}

func keptOf(messages, bytes, first, last uint64) *api.Kept {
	if messages == 0 {
		return &api.Kept{}
	}
	return &api.Kept{Messages: messages, Bytes: bytes, First: strconv.FormatUint(first, 10), Last: strconv.FormatUint(last, 10)}
}
