package server

import (
	"cmp"
	"context"
	"net/http"

	"nekoq/services/access"
	"nekoq/services/access/oidc"
	"nekoq/services/access/rest"
	"nekoq/services/auth"
	"nekoq/services/owner"
	"nekoq/services/peer/trust"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var accessService = service{
	name: "access", path: "/v1/auth",
	register: func(reg *state.Registry, _ parts) { access.Register(reg) },
	start:    startAccess,
}

// startAccess gives identities what they need of the rest of the node, and runs them.
func startAccess(_ context.Context, a *App) (running, error) {
	people, err := oidc.New(a.cfg.OIDC)
	if err != nil {
		return running{}, err
	}
	if people != nil {
		a.access.UsePeople(people)
	}
	if a.cluster() {
		a.access.UseSecurity(Find[*trust.Keeper](a).IsSecure)
	}
	a.access.UseAreas(func() access.Areas { return areaTree(a.replica) })
	if !a.temporary {
		a.access.UseFolder(a.dataDir, a.majority)
	}

	a.background.Go(func() {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		a.background.Go(func() { <-a.ended; cancel() })
		a.access.Run(ctx)
		if people != nil {
			people.Close()
		}
	})
	return running{instance: a.access, operations: a.access.Operations(), forms: rest.Forms(), reseal: a.access.Reseal}, nil
}

// owners records and checks the owners of stored work.
func (a *App) owners() owner.Checker { return owner.Checker{Authority: a.access} }

// areaTree gives the tree as this node has it. Every node has the tables of areas, whether it serves
// them or not.
func areaTree(r replica.Viewer) access.Areas { return areas.Present(r) }

// majority is how many nodes can change everything together.
func (a *App) majority() int {
	if a.peers == nil {
		return 1
	}
	voters := 0
	for _, m := range a.peers.Members() {
		if m.Role == "voter" {
			voters++
		}
	}
	return voters/2 + 1
}

// identify says who shows something on a door that has no HTTP header, as Authorization has it.
func (a *App) identify(ctx context.Context, shown, addr string) (auth.Principal, error) {
	return a.access.Identify(ctx, shown, addr)
}

// etcdAuth is what the etcd door asks beside users and roles. These are the same ones on all doors,
// so it need not ask twice.
func (a *App) etcdAuth() auth.Authorizer {
	if a.auth == auth.Authorizer(a.access) {
		return a.access.BesideEtcd()
	}
	return a.auth
}

// allowEtcdMetrics requires at the etcd listener what /metrics requires at the HTTP listener.
func (a *App) allowEtcdMetrics(r *http.Request) (err error) {
	who := auth.Principal{Name: auth.Anonymous, Door: "etcd", Addr: r.RemoteAddr}
	ctx := auth.NewContext(r.Context(), who)
	if credentials := r.Header.Get("Authorization"); credentials != "" {
		who, err = a.identify(ctx, credentials, r.RemoteAddr)
	} else if r.TLS != nil {
		who, err = a.identifyCertificate(ctx, r.TLS, r.RemoteAddr)
	}
	if err != nil {
		return err
	}

	who.Name, who.Door, who.Addr = cmp.Or(who.Name, auth.Anonymous), "etcd", r.RemoteAddr
	metrics := auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "system", Kind: "metrics"}}
	return auth.Ask(auth.NewContext(ctx, who), a.auth, []auth.Demand{metrics})
}
