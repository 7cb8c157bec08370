// Package packages stores the archives that apps are made of.
//
// A package is a plain file on every node, named by its SHA-256, and a row in the replicated state. The
// node that receives an upload proposes the row when a majority has synced the file. The other nodes copy
// it in the background, or when they are asked for it. Content never enters the log.
//
// A Service is safe for concurrent use. Only package hosts imports it.
package packages

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Options are what the service needs besides the platform. Every field is required.
type Options struct {
	// MaxTotalBytes limits all packages together.
	MaxTotalBytes int64
	// Grace is how long an unfinished upload, and a package that no release uses, is kept.
	Grace time.Duration
	// Room fails if so many more bytes would take the disk below its reserve.
	Room func(bytes int64) error
	// HostHasPackage reports whether the caller is a host with an app that uses the package.
	HostHasPackage func(ctx context.Context, view *state.View, hash string) (bool, error)
}

// Service is the packages of one node.
type Service struct {
	platform.Deps
	opts    Options
	store   *store
	uploads *uploads
	metrics metrics

	copyOp   *operation.Operation
	openCopy func(ctx context.Context, q *api.CopyRequest) (operation.Source[api.PackageChunk], error)
	flights  singleflight.Group

	maintenanceDue leader.Signal // tells the maintenance loop that there is something to look after
	missing        int           // packages that its last pass could not copy
	ctx            context.Context
	stop           context.CancelFunc
	loop           sync.WaitGroup
	copying        sync.RWMutex // held for reading by each copy, so that Close can wait for them
}

type metrics struct {
	bytes, missing            prometheus.Gauge
	uploaded, copied, damaged prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}

	m := metrics{
		bytes:    gauge("nekoq_hosts_package_bytes", "Size of all packages of the cluster, in bytes."),
		missing:  gauge("nekoq_hosts_packages_missing", "Packages that this node could not copy."),
		uploaded: counter("nekoq_hosts_package_uploaded_bytes_total", "Bytes of packages that this node received from clients."),
		copied:   counter("nekoq_hosts_package_copied_bytes_total", "Bytes of packages that this node received from other nodes."),
		damaged:  counter("nekoq_hosts_packages_damaged_total", "Damaged copies of packages that this node found and removed."),
	}
	reg.MustRegister(m.bytes, m.missing, m.uploaded, m.copied, m.damaged)
	return m
}

// New starts the service. Close stops it.
func New(d platform.Deps, o Options) *Service {
	s := &Service{Deps: d, opts: o, store: newStore(d.Dir, d.Clock), metrics: newMetrics(d.Metrics), maintenanceDue: leader.NewSignal()}
	s.uploads = loadUploads(s.store)
	s.ctx, s.stop = context.WithCancel(platform.AsNode(context.Background()))

	s.copyOp = api.CopyPackage.Open(s.serveCopy)
	s.openCopy = operation.TypedStream(operation.NewGate(nil, operation.Pages{}).Reach(reusingNodes{d.Nodes}), &api.CopyPackage, s.copyOp)

	s.loop.Go(s.maintain)
	return s
}

// Close ends the background work and waits for it.
func (s *Service) Close() {
	s.stop()
	s.loop.Wait()
	s.copying.Lock()
	defer s.copying.Unlock()
}

// Operations returns the operations on packages.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.UploadPackage.Do(s.upload), api.GetPackage.Do(s.get), api.ListPackages.Do(s.list), api.DeletePackage.Do(s.delete),
		api.MatchPackage.Do(s.match), api.DownloadPackage.Open(s.download), api.DownloadAsHost.Open(s.downloadAsHost),
		api.FindUpload.Do(s.findUpload), api.ReplicatePackage.Do(s.serveReplicate), s.copyOp,
	}
}

func checkRef(ref api.PackageRef) error {
	if err := api.CheckName("name", ref.Name); err != nil {
		return err
	}
	return api.CheckHash("hash", ref.Hash)
}

func describe(row *table.Package, inUse map[string]bool) api.StoredPackage {
	return api.StoredPackage{Package: row.File(), Actor: row.Actor, Uploaded: row.Uploaded, InUse: inUse[row.Hash]}
}

func (s *Service) get(ctx context.Context, q *api.PackageRef) (*api.StoredPackage, error) {
	if err := checkRef(*q); err != nil {
		return nil, err
	}

	var stored api.StoredPackage
	return &stored, s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		row, err := table.GetPackageRow(view, q.AppRef.String(), q.Hash)
		if err != nil {
			return err
		}
		inUse, _ := table.PackagesInUse(view)
		stored = describe(&row, inUse)
		return nil
	})
}

func (s *Service) list(ctx context.Context, q *api.ListPackagesRequest) (*api.PackageList, error) {
	if err := api.CheckName("name", q.Name); err != nil {
		return nil, err
	}

	app, list := q.AppRef.String(), &api.PackageList{Packages: []api.StoredPackage{}}
	return list, s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		inUse, _ := table.PackagesInUse(view)
		return table.ScanPackages(view, string(q.Cursor()), func(row *table.Package) bool {
			if row.App != app {
				return true
			}
			if q.IsFull(len(list.Packages)) {
				list.GoOnAt([]byte(row.Hash))
				return false
			}
			list.Packages = append(list.Packages, describe(row, inUse))
			return true
		})
	})
}

func (s *Service) delete(ctx context.Context, q *api.PackageRef) (*operation.Empty, error) {
	if err := checkRef(*q); err != nil {
		return nil, err
	}

	// Deleting is how an operator frees a full disk.
	return &operation.Empty{}, s.Submit(ctx, table.KindDeletePackage,
		&table.DeletePackage{Hash: q.Hash, App: q.AppRef.String()})
}
