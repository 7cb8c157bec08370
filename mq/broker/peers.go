package broker

import (
	"encoding/json"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// systemUser is the name of the door's own connections to the system account, which may change the group
// that keeps JetStream's streams.
const systemUser = "nekoq-system"

// dropPeers takes nodes that were removed from the cluster out of the group that keeps JetStream's streams.
// They would count for its majority for good, and streams would wait for their copies. Only the leader of
// that group can do it, and one at a time: the next look goes on.
func (d *Door) dropPeers() {
	srv := d.currentServer()
	if srv == nil || !srv.JetStreamIsLeader() {
		return
	}
	info, err := srv.Jsz(&server.JSzOptions{})
	if err != nil || info.Meta == nil {
		return
	}
	gone := slices.IndexFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return d.deps.Cluster.WasRemoved(p.Name) })
	if gone < 0 {
		return
	}

	name := info.Meta.Replicas[gone].Name
	request, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Server: name, Peer: info.Meta.Replicas[gone].Peer})
	if err == nil {
		err = askSystem(srv, d.access.secret, request)
	}
	if err != nil {
		d.log.Debug("nats: cannot remove a former node from the JetStream group yet", "node", name, "error", err)
		return
	}
	d.log.Info("nats: removed a former node from the JetStream group", "node", name)
}

func connectSystem(srv *server.Server, secret string, more ...nats.Option) (*nats.Conn, error) {
	return nats.Connect("", append(more, nats.InProcessServer(inProcess{srv}), nats.UserInfo(systemUser, secret), nats.NoReconnect())...)
}

// askSystem sends a request to remove a peer, and waits until the group has agreed.
func askSystem(srv *server.Server, secret string, request []byte) error {
	conn, err := connectSystem(srv, secret)
	if err != nil {
		return err
	}
	defer conn.Close()
	m, err := conn.Request(server.JSApiRemoveServer, request, peerTimeout)
	if err != nil {
		return err
	}
	var answer server.JSApiMetaServerRemoveResponse
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		return err
	}
	if answer.Error != nil {
		return answer.Error
	}
	return nil
}
