// Package table is the replicated state of hosts, commands, apps and packages: its rows, its
// commands and their appliers. Only the packages of hosts import it.
package table

import (
	"encoding/binary"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// upgraded reports whether appliers may write what nodes below clusterversion.AgentProtocol would not.
func upgraded(tx *state.Tx) bool { return tx.ClusterVersion() >= clusterversion.AgentProtocol }

// Areas is the tree of areas as appliers see it.
type Areas interface {
	Exists(r state.Reader, area string) bool
	// AddUser prevents the deletion of an area while uses returns true.
	AddUser(name string, uses func(r state.Reader, area string) bool)
}

// Register declares the tables and appliers.
func Register(reg *state.Registry, areas Areas) {
	registerHosts(reg, areas)
	registerInvites(reg, areas)
	registerCommands(reg)
	registerPackages(reg, areas)
	registerApps(reg, areas)
	registerUplink(reg)
	reg.AddIndex(indexHosts, []state.TableID{Hosts, AppPins, AppInstances, AppReleases}, func() state.Index { return &hostIndex{} })
}

// TopicAgents wakes the streams of agents. The key is the name of a host, or empty for all hosts.
const TopicAgents = watch.Topic(Open)

// WakeAgent makes the stream of a host read the state again.
func WakeAgent(tx *state.Tx, host string) { tx.Emit(TopicAgents, []byte(host), nil) }

// WakeAgents is WakeAgent for all hosts.
func WakeAgents(tx *state.Tx) { tx.Emit(TopicAgents, nil, nil) }

// pairKey is the key of a row that belongs to an app, a host or a file.
func pairKey(owner, rest string) []byte { return []byte(owner + "\x00" + rest) }

// hostKey is the key of a numbered row that belongs to a host.
func hostKey(host string, n uint64) []byte {
	return binary.BigEndian.AppendUint64(pairKey(host, ""), n)
}

// ownedRange covers every pairKey of an owner.
func ownedRange(owner string) (start, end []byte) { return pairKey(owner, ""), []byte(owner + "\x01") }

func deleteOwned(tx *state.Tx, t state.TableID, owner string) {
	start, end := ownedRange(owner)
	statetable.DeleteRange(tx, t, start, end)
}
