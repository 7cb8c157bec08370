package topology

import (
	"iter"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables of policies, each with its key and value.
const (
	Policies    state.TableID = 0x168 // PolicyID.Key → Policy
	PolicyScans state.TableID = 0x169 // virtual host → PolicyScan, once it has had a policy
)

// TopicPolicyScans reports that a PolicyScan has begun or ended.
const TopicPolicyScans = watch.Topic(PolicyScans)

// PolicyID names a policy or an operator policy.
type PolicyID struct {
	Host, Name string
	Operator   bool
}

// Fields defines the stored encoding.
func (id *PolicyID) Fields(c *record.Codec) {
	c.String(&id.Host)
	c.String(&id.Name)
	c.Bool(&id.Operator)
}

// Key returns the key of the policy's row.
func (id *PolicyID) Key() []byte {
	return append(record.AppendBool([]byte(id.Host+"\x00"), id.Operator), id.Name...)
}

// Noun returns the kind of the policy, as it is written in errors and audit records.
func (id *PolicyID) Noun() string {
	if id.Operator {
		return "operator policy"
	}
	return "policy"
}

// PolicySpec is the user's definition of a policy.
type PolicySpec struct {
	Pattern, ApplyTo string
	Priority         int64
	Definition       string // a JSON object with sorted keys
}

// Fields defines the stored encoding.
func (s *PolicySpec) Fields(c *record.Codec) {
	c.String(&s.Pattern)
	c.String(&s.ApplyTo)
	c.Int(&s.Priority)
	c.String(&s.Definition)
}

// Policy is a row of Policies.
type Policy struct {
	PolicyID
	PolicySpec
	Stamp
	Cost int // of the pattern, as measured by rabbitpolicy.Cost
}

// Fields defines the stored encoding.
func (p *Policy) Fields(c *record.Codec) {
	p.PolicyID.Fields(c)
	p.PolicySpec.Fields(c)
	p.Stamp.fields(c)
	if c.More(p.Cost != 0) {
		record.Int(c, &p.Cost)
	}
}

// PolicyScan is the leader's progress in applying the policies of a virtual host to its existing objects.
type PolicyScan struct {
	Revision uint64 // of the last change to the policies
	Started  uint64 // revision at which the scan began; 0 when it has ended
	From     string // stored name at which it continues
	InQueues bool   // it has passed the exchanges
}

// Fields defines the stored encoding.
func (s *PolicyScan) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.Uint(&s.Started)
	c.String(&s.From)
	c.Bool(&s.InQueues)
}

// Running reports whether some objects may still have an outdated policy.
func (s PolicyScan) Running() bool { return s.Started != 0 }

// StartPolicyScan makes the leader apply the policies at a revision to all objects of their virtual host.
func StartPolicyScan(tx *state.Tx, host string, revision uint64) {
	tx.Put(PolicyScans, []byte(host), record.Encode(&PolicyScan{Revision: revision, Started: tx.Next()}))
	tx.Emit(TopicPolicyScans, []byte(host), nil)
}

// ReapplyPolicies is for commands that create a queue or an exchange whose name nobody has matched.
func ReapplyPolicies(tx *state.Tx, host string) {
	if scan := Of(tx).PolicyScan(host); scan.Revision != 0 {
		StartPolicyScan(tx, host, scan.Revision)
	}
}

// AppliedPolicies describes the policies of a queue. It is zero if none matches.
type AppliedPolicies struct {
	Name, Operator string
	Definition     string // both definitions, merged
}

// Fields defines the stored encoding.
func (p *AppliedPolicies) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Operator)
	c.String(&p.Definition)
}

// IsConfigured reports whether policies or settings apply to the queue.
func (q *Queue) IsConfigured() bool {
	return q.Applied != AppliedPolicies{} || q.AMQP.HasSettings()
}

// HasSettings is false for a nil queue.
func (q *AMQPQueue) HasSettings() bool { return q != nil && len(q.Settings) > 0 }

// ExchangePolicy is the policy of an exchange, and the stored name of that policy's alternate.
type ExchangePolicy struct{ Name, Alternate string }

// Fields defines the stored encoding.
func (p *ExchangePolicy) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Alternate)
}

// GetPolicy returns a policy and reports whether it exists.
func (t *Topology) GetPolicy(id PolicyID) (*Policy, bool) {
	return treesOf(t).policies.Get(string(id.Key()))
}

// PoliciesIn returns the policies and then the operator policies of a virtual host, each in name order.
func (t *Topology) PoliciesIn(host string) iter.Seq[*Policy] {
	return withPrefix(treesOf(t).policies, host+"\x00")
}

// CountPolicies returns the number of policies in all virtual hosts.
func (t *Topology) CountPolicies() int { return treesOf(t).policies.Len() }

// PolicyScan returns the zero value for a virtual host that never had a policy.
func (t *Topology) PolicyScan(host string) PolicyScan {
	scan, _ := treesOf(t).policyScans.Get(host)
	return scan
}

// NextPolicyScan returns the first virtual host after the given one whose scan is running, or "".
func (t *Topology) NextPolicyScan(after string) (next string) {
	treesOf(t).policyScans.Ascend(after+"\x00", func(host string, scan PolicyScan) bool {
		if scan.Running() {
			next = host
		}
		return next == ""
	})
	return next
}

func (x *topologyIndex) changePolicy(key string, value []byte) {
	if value == nil {
		x.policies.Delete(key)
	} else if policy, err := record.Decode[Policy](value); err == nil {
		x.policies.Set(key, &policy)
	}
}
