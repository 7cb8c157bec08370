package table

import (
	"strconv"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The numbers of packages.
const (
	Packages state.TableID = 0x0198 // hash, AREA/APP → Package

	KindPutPackage      command.Kind = 0x6040 // PutPackage
	KindDeletePackage   command.Kind = 0x6041 // DeletePackage
	KindCollectPackages command.Kind = 0x6042 // CollectPackages

	TopicPackages = watch.Topic(Packages) // an event's key is the hash
)

// MaxPackages bounds the rows of Packages, which appliers scan.
const MaxPackages = 20_000

// Package says that a file was uploaded for an app. Apps that uploaded the same bytes have a row each,
// and share the file.
type Package struct {
	Hash     string
	App      string // AREA/NAME
	Size     int64
	Actor    string
	Uploaded time.Time
}

// Fields is the stored form.
func (p *Package) Fields(c *record.Codec) {
	c.String(&p.Hash)
	c.String(&p.App)
	c.Int(&p.Size)
	c.String(&p.Actor)
	c.Time(&p.Uploaded)
}

// File returns the hash and size.
func (p *Package) File() api.Package { return api.Package{Hash: p.Hash, Size: p.Size} }

// PutPackage adds a package that a majority of the nodes has synced, or renews its time of upload.
type PutPackage struct {
	Hash, App     string // App is AREA/NAME
	Size          int64
	MaxTotalBytes int64 // of all packages
}

// Fields is the stored form.
func (p *PutPackage) Fields(c *record.Codec) {
	c.String(&p.Hash)
	c.String(&p.App)
	c.Int(&p.Size)
	c.Int(&p.MaxTotalBytes)
}

// DeletePackage deletes a package that no release uses.
type DeletePackage struct{ Hash, App string }

// Fields is the stored form.
func (p *DeletePackage) Fields(c *record.Codec) {
	c.String(&p.Hash)
	c.String(&p.App)
}

// CollectPackages deletes what UnusedPackages returns.
type CollectPackages struct{ Before time.Time }

// Fields is the stored form.
func (p *CollectPackages) Fields(c *record.Codec) { c.Time(&p.Before) }

func registerPackages(reg *state.Registry, areas Areas) {
	reg.Table(Packages, "packages")
	put := func(tx *state.Tx, cmd *command.Command, p PutPackage) ([]byte, error) {
		return applyPutPackage(tx, cmd, p, areas)
	}
	reg.Handle(KindPutPackage, "package_put", clusterversion.Hosts, statetable.WithCommand(put))
	reg.Handle(KindDeletePackage, "package_delete", clusterversion.Hosts, statetable.Decoded(applyDeletePackage))
	reg.Handle(KindCollectPackages, "package_collect", clusterversion.Hosts, statetable.Decoded(applyCollectPackages))
	reg.Audited(KindPutPackage, KindDeletePackage, KindCollectPackages)
	reg.Essential(KindDeletePackage, KindCollectPackages)
}

// GetPackage returns a package if it was uploaded for this app. Knowing the hash of another app's package
// gives no access to it.
func GetPackage(r state.Reader, app api.AppRef, hash string) (api.Package, bool) {
	p, err := GetPackageRow(r, app.String(), hash)
	return p.File(), err == nil
}

// GetPackageRow returns the row of a package of the app AREA/NAME, or not_found.
func GetPackageRow(r state.Reader, app, hash string) (Package, error) {
	stored, ok := r.Get(Packages, pairKey(hash, app))
	if !ok {
		return Package{}, errs.New(errs.NotFound, "package %s of app %s not found", hash, app)
	}
	return record.Decode[Package](stored)
}

// ScanPackages calls fn for the rows from a hash on, in the order of their hashes, until it returns false.
func ScanPackages(r state.Reader, from string, fn func(*Package) bool) error {
	return statetable.Scan(r, Packages, []byte(from), nil, func(_ []byte, p Package) bool { return fn(&p) })
}

// CheckPackageQuota rejects a further row if the packages would exceed their limits. A file counts once.
func CheckPackageQuota(r state.Reader, levels Levels, add *PutPackage) error {
	rows, bytes, err := TallyPackages(r, levels, add.MaxTotalBytes)
	if err != nil {
		return err
	}
	storedSize, err := fileSize(r, add.Hash)
	if err != nil {
		return err
	}

	area, added := areaOfApp(add.App), add.Size-storedSize
	if !rows.allows(r, area, 1) {
		return errs.New(errs.QuotaExceeded, "too many packages: %s, which is the maximum; delete unused packages or apps", rows.Usage())
	}
	if added > add.MaxTotalBytes || !bytes.allows(r, area, added) {
		return errs.New(errs.QuotaExceeded,
			"a package of %d bytes does not fit: %s; delete unused packages or apps, or raise hosts.max_package_total_bytes",
			add.Size, bytes.Usage()).
			With(errs.Detail{
				Field: "size",
				Value: strconv.FormatInt(add.Size, 10),
				Limit: strconv.FormatInt(add.MaxTotalBytes, 10) + " bytes for all packages",
			})
	}
	return nil
}

// fileSize returns the size of the file with a hash, or 0 if no app has it.
func fileSize(r state.Reader, hash string) (size int64, err error) {
	start, end := ownedRange(hash)
	err = statetable.Scan(r, Packages, start, end, func(_ []byte, p Package) bool {
		size = p.Size
		return false
	})
	return size, err
}

func applyPutPackage(tx *state.Tx, cmd *command.Command, p PutPackage, areas Areas) ([]byte, error) {
	row := Package{Hash: p.Hash, App: p.App, Size: p.Size, Actor: cmd.Actor, Uploaded: time.Unix(0, tx.Time())}
	key := pairKey(p.Hash, p.App)
	if _, exists := tx.Get(Packages, key); !exists {
		if err := CheckPackageQuota(tx, levelsIn(tx, areas), &p); err != nil {
			return nil, err
		}
	}

	tx.Put(Packages, key, record.Encode(&row))
	announcePackage(tx, &row, "upload")
	return nil, nil
}

func announcePackage(tx *state.Tx, p *Package, action string) {
	tx.Emit(TopicPackages, []byte(p.Hash), nil)
	tx.Note(state.Note{
		Kind:   "package",
		Name:   []byte(p.App),
		Action: action,
		Detail: "sha256 " + p.Hash + ", " + strconv.FormatInt(p.Size, 10) + " bytes",
	})
}

func applyDeletePackage(tx *state.Tx, p DeletePackage) ([]byte, error) {
	row, err := GetPackageRow(tx, p.App, p.Hash)
	if err != nil {
		return nil, err
	}
	if inUse, _ := PackagesInUse(tx); inUse[p.Hash] {
		return nil, errs.New(errs.FailedPrecond, "package %s is used by a release; it is deleted when no kept release uses it", p.Hash)
	}

	tx.Delete(Packages, pairKey(p.Hash, p.App))
	announcePackage(tx, &row, state.Deleted)
	return nil, nil
}

// maxCollected bounds the rows that one command deletes.
const maxCollected = 1000

// UnusedPackages returns rows that were uploaded before a time and that no release uses.
func UnusedPackages(r state.Reader, before time.Time) (unused []Package, err error) {
	inUse, _ := PackagesInUse(r)
	err = ScanPackages(r, "", func(p *Package) bool {
		if !inUse[p.Hash] && p.Uploaded.Before(before) {
			unused = append(unused, *p)
		}
		return len(unused) < maxCollected
	})
	return unused, err
}

func applyCollectPackages(tx *state.Tx, p CollectPackages) ([]byte, error) {
	unused, err := UnusedPackages(tx, p.Before)
	if err != nil {
		return nil, err
	}

	for _, row := range unused {
		tx.Delete(Packages, pairKey(row.Hash, row.App))
		announcePackage(tx, &row, state.Deleted)
	}
	return nil, nil
}
