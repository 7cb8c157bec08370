package api

import "nekoq/services/auth"

// What operations need of the authorizer. Doors of other protocols ask with the same.

// OnKey is an action on one key.
func OnKey(a auth.Action, key []byte) auth.Demand {
	return auth.Demand{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "kv", Name: string(key)}}
}

// OnKeys is an action on the keys of a span. One without an end ends at "\xff", which is
// after every name.
func OnKeys(a auth.Action, s Span) auth.Demand {
	if s.Single() {
		return OnKey(a, s.Key)
	}
	start, end := s.Bounds()
	d := OnKey(a, start)
	if d.Resource.End = string(end); len(end) == 0 {
		d.Resource.End = "\xff"
	}
	return d
}

func onAllKeys[Q any](a auth.Action) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand { return []auth.Demand{OnKeys(a, FromKey(nil))} }
}

// OnLeases is an action on leases.
func OnLeases(a auth.Action) auth.Demand {
	return auth.Demand{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "lease"}}
}

func onLeases[Q any](a auth.Action) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand { return []auth.Demand{OnLeases(a)} }
}

// OnToken is an action on the lock, election or key that a fencing token is of.
func OnToken(a auth.Action, kind TokenKind, name string) auth.Demand {
	d := OnKey(a, []byte(name))
	switch kind {
	case TokenLock:
		d.Resource.Kind = "lock"
	case TokenElection:
		d.Resource.Kind = "election"
	}
	return d
}

// Needs lists every key that a transaction may touch, in both its branches and those of
// the transactions in it, and the tokens that it demands.
func (t *Txn) Needs() []auth.Demand { return t.appendNeeds(nil) }

func (t *Txn) appendNeeds(d []auth.Demand) []auth.Demand {
	for i := range t.If {
		d = append(d, OnKeys(auth.Read, t.If[i].Span))
	}
	d = appendHolding(d, t.Holding)

	for _, ops := range [][]Op{t.Then, t.Else} {
		for i := range ops {
			switch o := &ops[i]; {
			case o.Range != nil:
				d = append(d, OnKeys(auth.Read, o.Range.Span))
			case o.Put != nil:
				d = o.Put.appendNeeds(d)
			case o.Delete != nil:
				d = o.Delete.appendNeeds(d)
			case o.Txn != nil:
				d = o.Txn.appendNeeds(d)
			}
		}
	}
	return d
}

func (o *PutOp) appendNeeds(d []auth.Demand) []auth.Demand {
	d = append(d, OnKey(auth.Write, o.Key))
	if o.Lease != 0 || o.TTL != 0 { // its end deletes the key
		d = append(d, OnKey(auth.Delete, o.Key))
	}
	if o.Prev {
		d = append(d, OnKey(auth.Read, o.Key))
	}
	return d
}

func (o *DeleteOp) appendNeeds(d []auth.Demand) []auth.Demand {
	d = append(d, OnKeys(auth.Delete, o.Span))
	if o.Prev || o.DryRun { // they tell values and names
		d = append(d, OnKeys(auth.Read, o.Span))
	}
	return d
}

func appendHolding(d []auth.Demand, tokens []Token) []auth.Demand {
	for _, t := range tokens {
		d = append(d, OnToken(auth.Read, t.Kind, t.Name))
	}
	return d
}
