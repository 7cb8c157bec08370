package server

import (
	"context"

	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/txn"
	"nekoq/services/txn/api"
)

// txnService is transactions over all services. They join by their operations.
var txnService = service{
	name:     "txn",
	register: func(*state.Registry, parts) {},
	start: func(_ context.Context, a *App) (running, error) {
		s, err := txn.New(txn.Deps{Replica: a.replica, Gate: a.newGate(), Operations: a.Operations, Members: a.membersOf}, a.cfg.Txn)
		if err != nil {
			return running{}, err
		}
		return running{operations: []*operation.Operation{api.Transact.Do(s.Transact)}}, nil
	},
}

// membersOf gives an operation the members that it has over HTTP.
func (a *App) membersOf(g *operation.Gate, o *operation.Operation) *operation.Operation {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range append(a.stepForms, a.forms...) {
		if m, ok := f.Members(g, o); ok {
			return m
		}
	}
	return o
}
