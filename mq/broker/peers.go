package broker

import (
	"encoding/json"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// systemUser is the user name of the broker's connections to the system account, which may change
// JetStream's meta group.
const systemUser = "nekoq-system"

// removeFormerPeer removes a node that has left the cluster from JetStream's meta group. Otherwise the
// node would count towards the quorum forever, and streams would wait for its replicas. Only the meta
// leader can remove peers, one at a time, so the next call removes the next one.
func (s *supervisor) removeFormerPeer() {
	srv := s.currentServer()
	if srv == nil || !srv.JetStreamIsLeader() {
		return
	}
	info, err := srv.Jsz(&server.JSzOptions{})
	if err != nil || info.Meta == nil {
		return
	}
	i := slices.IndexFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return s.deps.Cluster.WasRemoved(p.Name) })
	if i < 0 {
		return
	}

	name := info.Meta.Replicas[i].Name
	request, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Server: name, Peer: info.Meta.Replicas[i].Peer})
	if err == nil {
		err = requestPeerRemoval(srv, s.access.secret, request)
	}
	if err != nil {
		s.log.Debug("nats: cannot remove a former node from the JetStream group yet", "node", name, "error", err)
		return
	}
	s.log.Info("nats: removed a former node from the JetStream group", "node", name)
}

func connectSystem(srv *server.Server, secret string, opts ...nats.Option) (*nats.Conn, error) {
	defaults := []nats.Option{nats.InProcessServer(inProcess{srv}), nats.UserInfo(systemUser, secret), nats.NoReconnect()}
	return nats.Connect("", append(defaults, opts...)...)
}

// requestPeerRemoval sends a request to remove a peer, and waits until the meta group has agreed.
func requestPeerRemoval(srv *server.Server, secret string, request []byte) error {
	conn, err := connectSystem(srv, secret)
	if err != nil {
		return err
	}
	defer conn.Close()
	m, err := conn.Request(server.JSApiRemoveServer, request, peerTimeout)
	if err != nil {
		return err
	}
	var resp server.JSApiMetaServerRemoveResponse
	if err := json.Unmarshal(m.Data, &resp); err != nil {
		return err
	}
	if resp.Error != nil {
		return resp.Error
	}
	return nil
}
