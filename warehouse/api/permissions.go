package api

import "nekoq/services/auth"

// This file computes the permissions that operations require. Listeners for other protocols use the same functions.

// OnKey returns the permission required for an action on one key.
func OnKey(a auth.Action, key []byte) auth.Demand {
	return auth.Demand{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "kv", Name: string(key)}}
}

// OnKeys returns the permission required for an action on the keys of a span. An unbounded span gets the
// end "\xff", which sorts after every name.
func OnKeys(a auth.Action, s Span) auth.Demand {
	if s.Single() {
		return OnKey(a, s.Key)
	}
	start, end := s.Bounds()
	need := OnKey(a, start)
	need.Resource.End = string(end)
	if len(end) == 0 {
		need.Resource.End = "\xff"
	}
	return need
}

func onAllKeys[Q any](a auth.Action) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand { return []auth.Demand{OnKeys(a, FromKey(nil))} }
}

// OnLeases returns the permission required for an action on leases.
func OnLeases(a auth.Action) auth.Demand {
	return auth.Demand{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "lease"}}
}

func onLeases[Q any](a auth.Action) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand { return []auth.Demand{OnLeases(a)} }
}

// OnToken returns the permission required for an action on the lock, election or key that a fencing token belongs to.
func OnToken(a auth.Action, kind TokenKind, name string) auth.Demand {
	need := OnKey(a, []byte(name))
	switch kind {
	case TokenLock:
		need.Resource.Kind = "lock"
	case TokenElection:
		need.Resource.Kind = "election"
	}
	return need
}

// Needs returns the permissions for every key and fencing token that t may use, in both branches and in
// nested transactions.
func (t *Txn) Needs() []auth.Demand { return t.appendNeeds(nil) }

func (t *Txn) appendNeeds(needs []auth.Demand) []auth.Demand {
	for i := range t.If {
		needs = append(needs, OnKeys(auth.Read, t.If[i].Span))
	}
	needs = appendTokenNeeds(needs, t.Holding)

	for _, ops := range [][]Op{t.Then, t.Else} {
		for i := range ops {
			switch o := &ops[i]; {
			case o.Range != nil:
				needs = append(needs, OnKeys(auth.Read, o.Range.Span))
			case o.Put != nil:
				needs = o.Put.appendNeeds(needs)
			case o.Delete != nil:
				needs = o.Delete.appendNeeds(needs)
			case o.Txn != nil:
				needs = o.Txn.appendNeeds(needs)
			}
		}
	}
	return needs
}

func (o *PutOp) appendNeeds(needs []auth.Demand) []auth.Demand {
	needs = append(needs, OnKey(auth.Write, o.Key))
	if o.Lease != 0 || o.TTL != 0 { // expiry deletes the key
		needs = append(needs, OnKey(auth.Delete, o.Key))
	}
	if o.Prev {
		needs = append(needs, OnKey(auth.Read, o.Key))
	}
	return needs
}

func (o *DeleteOp) appendNeeds(needs []auth.Demand) []auth.Demand {
	needs = append(needs, OnKeys(auth.Delete, o.Span))
	if o.Prev || o.DryRun { // these options reveal values or key names
		needs = append(needs, OnKeys(auth.Read, o.Span))
	}
	return needs
}

func appendTokenNeeds(needs []auth.Demand, tokens []Token) []auth.Demand {
	for _, t := range tokens {
		needs = append(needs, OnToken(auth.Read, t.Kind, t.Name))
	}
	return needs
}
