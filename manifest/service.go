// Package manifest applies and exports the definitions of all services as one document. It calls their
// ordinary operations on a draft of the state, and commits the resulting commands together. DESIGN.md explains why.
//
// A Service is safe for concurrent use. Only package server imports it.
package manifest

import (
	"sync"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// maxDrafts limits the drafts of a node, because each may copy the indexes of all definitions.
const maxDrafts = 2

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Gate    *operation.Gate
	Auth    auth.Authorizer
	Owners  owner.Checker
	Keys    *seal.Keyring
	Clock   clock.Clock // defaults to the system's
	// Operations returns the operations of all services. It is called once, at the first request.
	Operations func() []*operation.Operation
}

// Service applies and exports manifests.
type Service struct {
	deps       Deps
	operations func() map[string]*operation.Operation
	drafts     chan struct{} // a semaphore
	readers    chan struct{} // a semaphore for the drafts that are not committed
}

// Register declares the tables and appliers.
func Register(reg *state.Registry) { table.Register(reg) }

// New returns a Service.
func New(d Deps) *Service {
	if d.Clock == nil {
		d.Clock = clock.System()
	}
	indexOperations := func() map[string]*operation.Operation {
		byName := map[string]*operation.Operation{}
		for _, op := range d.Operations() {
			byName[op.Name] = op
		}
		return byName
	}
	return &Service{
		deps:       d,
		operations: sync.OnceValue(indexOperations),
		drafts:     make(chan struct{}, maxDrafts),
		readers:    make(chan struct{}, maxDrafts-1),
	}
}

// Operations returns the service's operations, bound to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Apply.Do(s.apply).BodyUpTo(api.MaxBytes),
		api.Export.Do(s.export),
		api.ListSets.Do(s.listSets),
		api.ForgetSet.Do(s.forgetSet),
	}
}
