package topology

import (
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"nekoq/internal/clusterversion"
	"nekoq/internal/vhost"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// VirtualHosts maps a name to its VirtualHost. vhost.Default has a row only after it was changed.
const VirtualHosts state.TableID = 0x158

// TopicVirtualHosts reports that the deletion of a virtual host has begun or ended.
const TopicVirtualHosts = watch.Topic(VirtualHosts)

// MaxVirtualHosts limits the rows of VirtualHosts. Each comes with five built-in exchanges.
const MaxVirtualHosts = 10_000

// VirtualHostSpec is what users set on a virtual host.
type VirtualHostSpec struct {
	Description      string
	Tags             []string
	DefaultQueueType string // "" if unset
}

// Fields defines the stored encoding.
func (s *VirtualHostSpec) Fields(c *record.Codec) {
	c.String(&s.Description)
	record.List(c, &s.Tags, (*record.Codec).String)
	c.String(&s.DefaultQueueType)
}

// VirtualHost is a namespace of topics and queues; see package vhost.
type VirtualHost struct {
	Stamp
	VirtualHostSpec
	Deleting bool // it takes no connections and no new objects
	Limits   HostLimits
}

// Fields defines the stored encoding.
func (h *VirtualHost) Fields(c *record.Codec) {
	h.Stamp.fields(c)
	h.VirtualHostSpec.Fields(c)
	c.Bool(&h.Deleting)
	if c.More(!h.Limits.IsZero()) {
		h.Limits.Fields(c)
	}
}

// GetVirtualHost returns a virtual host, also while it is being deleted.
func (t *Topology) GetVirtualHost(host string) (VirtualHost, bool) { return treesOf(t).hosts.Get(host) }

// VirtualHosts returns all virtual hosts in name order.
func (t *Topology) VirtualHosts() iter.Seq2[string, VirtualHost] { return treesOf(t).hosts.Scan }

// FreeVirtualHosts returns how many more virtual hosts can be created.
func (t *Topology) FreeVirtualHosts() int { return MaxVirtualHosts - treesOf(t).hosts.Len() }

// CheckVirtualHost rejects a virtual host that is missing or being deleted. The empty name is vhost.Default.
func (t *Topology) CheckVirtualHost(host string) error {
	if h, exists := treesOf(t).hosts.Get(host); host != "" && (!exists || h.Deleting) {
		return errs.New(errs.NotFound, "vhost %s not found; create it with nekoq mq vhosts create", host).
			With(errs.Detail{Field: "vhost", Value: host})
	}
	return nil
}

// CheckHostOf rejects the stored name of a new topic or queue unless it lies in an open virtual host.
func (t *Topology) CheckHostOf(name string) error {
	host := vhost.Of(name)
	local := vhost.Local(name)
	if name != vhost.Join(host, local) || strings.HasPrefix(local, vhost.Reserved) {
		return errs.Invalid("name", name, "another name: the prefix amq.vhost/ is reserved for amq.vhost/HOST/NAME, with %2F for / and %25 for % in HOST")
	}
	return t.CheckVirtualHost(host)
}

// CheckNewName is CheckHostOf for the commands that older cluster versions apply without it.
func CheckNewName(tx *state.Tx, name string) error {
	if !tx.AtLeastVersion(clusterversion.AMQPManagement) {
		return nil
	}
	return Of(tx).CheckHostOf(name)
}

// CheckSameHost rejects a binding or an alternate that leads from one virtual host to another.
func (t *Topology) CheckSameHost(source, destination string) error {
	if t.hasOtherHosts() && !vhost.Same(source, destination) {
		return errs.New(errs.FailedPrecond, "%q and %q are in different virtual hosts; a pipeline can copy messages between them", source, destination)
	}
	return nil
}

// hasOtherHosts is false in older cluster versions, whose queues may have any name.
func (t *Topology) hasOtherHosts() bool { return treesOf(t).hosts.Len() > 1 }

// Resolve returns the stored name for a client's name in the virtual host of the stored name sibling.
func (t *Topology) Resolve(sibling, name string) string {
	if prefix, _ := vhost.Cut(sibling); prefix == "" && !t.hasOtherHosts() {
		return name
	}
	return vhost.Sibling(sibling, name)
}

// IsDefaultExchange reports whether a stored name is the DefaultExchange of its virtual host.
func IsDefaultExchange(name string) bool { return vhost.Local(name) == DefaultExchange }

// IsBuiltin reports whether a stored name is reserved for the exchanges that AMQP clients expect.
func (t *Topology) IsBuiltin(name string) bool {
	if t.hasOtherHosts() {
		name = vhost.Local(name)
	}
	return strings.HasPrefix(name, BuiltinPrefix)
}

// TopicsIn returns the topics of a virtual host in the order of their stored names.
func (t *Topology) TopicsIn(host string) iter.Seq2[string, Topic] {
	return func(yield func(string, Topic) bool) {
		ascendHost(treesOf(t).topics, host, func(name string, topic *boundTopic) bool { return !topic.exists || yield(name, topic.Topic) })
	}
}

// QueuesIn returns the queues of a virtual host in the order of their stored names.
func (t *Topology) QueuesIn(host string) iter.Seq2[string, Queue] {
	return func(yield func(string, Queue) bool) { ascendHost(treesOf(t).queues, host, yield) }
}

func ascendHost[V any](tree *btree.Map[string, V], host string, fn func(string, V) bool) {
	prefix := vhost.Prefix(host)
	tree.Ascend(prefix, func(name string, value V) bool {
		return strings.HasPrefix(name, prefix) && (!vhost.Same(name, prefix) || fn(name, value))
	})
}

// Describe names a "queue" or an "exchange" as RabbitMQ's reply texts do.
func Describe(kind, name string) string {
	return kind + " '" + vhost.Local(name) + "' in vhost '" + vhost.Of(name) + "'"
}
