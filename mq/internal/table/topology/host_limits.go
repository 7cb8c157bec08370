package topology

import (
	"iter"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/vhost"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// HostLimits are the limits of a virtual host. Nil stands for no limit.
type HostLimits struct {
	MaxBytes       *int64
	MaxQueues      *int64
	MaxConnections *int64 // on each node
}

// Fields defines the stored encoding.
func (l *HostLimits) Fields(c *record.Codec) {
	record.Optional(c, &l.MaxBytes, record.Int[int64])
	record.Optional(c, &l.MaxQueues, record.Int[int64])
	record.Optional(c, &l.MaxConnections, record.Int[int64])
}

// IsZero reports whether no limit is set.
func (l HostLimits) IsZero() bool { return l == HostLimits{} }

// With returns the limits after a change, in which nil keeps a limit and a negative value removes it.
func (l HostLimits) With(change HostLimits) HostLimits {
	return HostLimits{
		MaxBytes:       changeLimit(l.MaxBytes, change.MaxBytes),
		MaxQueues:      changeLimit(l.MaxQueues, change.MaxQueues),
		MaxConnections: changeLimit(l.MaxConnections, change.MaxConnections),
	}
}

func changeLimit(current, change *int64) *int64 {
	switch {
	case change == nil:
		return current
	case *change < 0:
		return nil
	}
	return change
}

// ByteLimit is the MaxBytes of a virtual host.
type ByteLimit struct {
	Host string
	Max  uint64
}

// ByteLimitOf returns the limit that covers a topic or queue, if its virtual host has one. It does not allocate.
func (t *Topology) ByteLimitOf(name string) (ByteLimit, bool) {
	prefix, _ := vhost.Cut(name)
	return treesOf(t).byteLimits.Get(prefix)
}

// ByteLimitOfOwner is ByteLimitOf for the number of a group or topic. A deleted one has no limit.
func (t *Topology) ByteLimitOfOwner(number uint64) (ByteLimit, bool) {
	if treesOf(t).byteLimits.Len() == 0 {
		return ByteLimit{}, false
	}

	key, exists := treesOf(t).byNumber.Get(number)
	if !exists {
		return ByteLimit{}, false
	}
	if group, isGroup := treesOf(t).groups.Get(key); isGroup {
		return t.ByteLimitOf(group.Queue)
	}
	return t.ByteLimitOf(key)
}

// CountQueues returns the number of queues in a virtual host.
func (t *Topology) CountQueues(host string) int64 {
	count, _ := treesOf(t).queueCounts.Get(vhost.Prefix(host))
	return count
}

// queuesByHost returns the virtual hosts that have queues, with the number of those.
func (t *Topology) queuesByHost() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		treesOf(t).queueCounts.Scan(func(prefix string, count int64) bool { return yield(vhost.Of(prefix), count) })
	}
}

// QueueUsage returns the usage of MaxQueues. Only declarations stop at that limit, so a virtual host can exceed it
// in other ways. Its excess does not count, or it would take the room of the small hosts.
func (t *Topology) QueueUsage() share.Usage {
	limit := share.Limit{Max: MaxQueues, Holders: share.VirtualHost}
	total := int64(treesOf(t).queues.Len())
	if !share.NearlyReached(limit.Max, total) {
		return share.Usage{Limit: limit, Used: total}
	}

	holdings := map[string]int64{}
	var excess int64
	for host, count := range t.queuesByHost() {
		holdings[host] = count
		excess += max(count-MaxQueues, 0)
	}
	usage := share.Measure(limit, holdings)
	usage.Used -= excess
	return usage
}

// CheckHostQueues rejects new queues that exceed the limit of their virtual host.
func (t *Topology) CheckHostQueues(host string, added int64) error {
	row, _ := t.GetVirtualHost(host)
	return row.Limits.CheckQueues(host, t.CountQueues(host), added)
}

// CheckQueues rejects new queues in a virtual host that has count of them.
func (l HostLimits) CheckQueues(host string, count, added int64) error {
	if l.MaxQueues == nil || share.Fits(*l.MaxQueues, count, added) {
		return nil
	}
	return errs.New(errs.QuotaExceeded,
		"queue limit in vhost '%s' (%d) is reached: it has %d, and no room for %d more; delete unused queues, or raise its max_queues",
		host, *l.MaxQueues, count, added).
		With(errs.Detail{Field: "max_queues", Value: host, Limit: strconv.FormatInt(*l.MaxQueues, 10)})
}

// Describe lists the limits for the audit log. Appliers store its result.
func (l HostLimits) Describe() string {
	format := func(limit *int64) string {
		if limit == nil {
			return "off"
		}
		return strconv.FormatInt(*limit, 10)
	}
	return "bytes " + format(l.MaxBytes) + ", queues " + format(l.MaxQueues) + ", connections " + format(l.MaxConnections)
}

// CheckNewQueue rejects a new queue unless it lies in an open virtual host that has room for it.
func CheckNewQueue(tx *state.Tx, name string) error {
	if err := CheckNewName(tx, name); err != nil {
		return err
	}
	return Of(tx).CheckHostQueues(vhost.Of(name), 1)
}

// CheckMaxQueues rejects the declaration of a queue at MaxQueues, unless its virtual host has only a small share.
func CheckMaxQueues(tx *state.Tx, name string) error {
	t := Of(tx)
	if t.FreeQueues() > 0 {
		return nil
	}
	if !tx.AtLeastVersion(clusterversion.LimitShares) { // sessions store the text, so it must be the same in every release
		return errs.New(errs.QuotaExceeded, "cannot declare queue '%s': queue limit (%d) is reached; delete unused queues", vhost.Local(name), MaxQueues)
	}

	usage := t.QueueUsage()
	if share.Allows(MaxQueues, usage.Used, t.CountQueues(vhost.Of(name)), 1) {
		return nil
	}
	return errs.New(errs.QuotaExceeded, "cannot declare queue '%s': queue limit (%d) is reached: %s; delete unused queues",
		vhost.Local(name), MaxQueues, usage)
}

func (x *topologyIndex) changeQueue(name string, value []byte) {
	before := x.queues.Len()
	indexRow(x.queues, name, value)
	added := int64(x.queues.Len() - before)
	if added == 0 {
		return
	}

	prefix, _ := vhost.Cut(name)
	if count, _ := x.queueCounts.Get(prefix); count+added == 0 {
		x.queueCounts.Delete(prefix)
	} else {
		x.queueCounts.Set(prefix, count+added)
	}
}

func (x *topologyIndex) changeHost(name string, value []byte) {
	indexRow(x.hosts, name, value)

	if host, _ := x.hosts.Get(name); host.Limits.MaxBytes == nil {
		x.byteLimits.Delete(vhost.Prefix(name))
	} else {
		x.byteLimits.Set(vhost.Prefix(name), ByteLimit{Host: name, Max: uint64(*host.Limits.MaxBytes)})
	}
}
