package server

import (
	"context"

	"nekoq/services/operation"
	"nekoq/services/txn"
	"nekoq/services/txn/api"
)

// txnService runs transactions across services. An operation takes part by declaring Joins.
var txnService = service{
	name: "txn",
	start: func(_ context.Context, n *node) (running, error) {
		s, err := txn.New(txn.Deps{
			Replica: n.replica, Gate: n.newGate(), Operations: n.catalog.operations, Members: txnWiring{n}.stepOperation,
		}, n.cfg.Txn)
		if err != nil {
			return running{}, err
		}
		return running{operations: []*operation.Operation{api.Transact.Do(s.Transact)}}, nil
	},
}

type txnWiring struct{ *node }

// stepOperation returns the variant of o whose JSON fields are those of its HTTP form, or o if it has no form.
func (w txnWiring) stepOperation(g *operation.Gate, o *operation.Operation) *operation.Operation {
	for _, f := range append(w.catalog.stepForms(), w.catalog.forms()...) {
		if step, ok := f.Members(g, o); ok {
			return step
		}
	}
	return o
}
