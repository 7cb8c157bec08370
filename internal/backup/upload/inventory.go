package upload

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

// baseRecord is what the checks know about one full backup.
type baseRecord struct {
	backuprepo.Base
	verdict
	judged    fingerprint   // of the version to which the verdict applies; 0 before the first one
	isOwn     bool          // this leader has put it
	inherited bool          // the first listing of the term had it
	manifest  *api.Manifest // nil until it was read
	missedAt  time.Time     // zero while the store has it
}

// baseInventory tracks the full backups.
type baseInventory struct {
	records map[string]*baseRecord // by name; nil before the first listing
}

// list lists the full backups, and judges those that are new or have changed. expected has those that it must find.
func (inv *baseInventory) list(ctx context.Context, in *inspector, expected []backuprepo.Base) error {
	objects, err := listAll(ctx, in.repo, "base")
	if err != nil {
		return err
	}
	isFirst := inv.records == nil
	if isFirst {
		inv.records = map[string]*baseRecord{}
	}
	for _, b := range expected {
		inv.record(b)
	}

	listed := map[*baseRecord]bool{}
	for _, object := range objects {
		if b, ok := in.repo.ParseBase(object.Name); ok {
			r := inv.record(b)
			r.inherited = r.inherited || isFirst
			r.missedAt = time.Time{}
			listed[r] = true
		}
	}
	inv.noteMissing(listed, in.Policy().KeepFor)

	for _, object := range slices.Backward(objects) {
		if b, ok := in.repo.ParseBase(object.Name); ok {
			if err := inv.judge(ctx, in, inv.record(b), object); err != nil {
				return err
			}
		}
	}
	return nil
}

func listAll(ctx context.Context, repo *backuprepo.Repo, dir string) (objects []objectstore.Object, _ error) {
	for object, err := range repo.Store.List(ctx, repo.Path(dir), "") {
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
	return objects, nil
}

func (inv *baseInventory) record(b backuprepo.Base) *baseRecord {
	if inv.records[b.Name()] == nil {
		inv.records[b.Name()] = &baseRecord{Base: b}
	}
	return inv.records[b.Name()]
}

// noteMissing remembers the full backups that a listing lacks, for as long as they would have been kept.
func (inv *baseInventory) noteMissing(listed map[*baseRecord]bool, keepFor time.Duration) {
	for name, r := range inv.records {
		switch {
		case listed[r]:
		case r.isForeign, !r.missedAt.IsZero() && time.Since(r.missedAt) > keepFor:
			delete(inv.records, name)
		case r.missedAt.IsZero():
			r.missedAt = time.Now()
		}
	}
}

// judge brings the verdict on a listed full backup up to date, within the budget.
func (inv *baseInventory) judge(ctx context.Context, in *inspector, r *baseRecord, object objectstore.Object) error {
	version := fingerprintOf(object)
	if r.isForeign || (r.judged == version && !in.mayHeal(r.verdict)) {
		return nil
	}
	isOwn, isIntact := in.receipts.redeem(object)
	r.isOwn = r.isOwn || isOwn

	// Of a backup that was read back, or a large one that an earlier leader has read back, the manifest is enough.
	isTrusted := isIntact || (r.inherited && r.judged == 0 && object.Size > maxReadBytes)
	cost := object.Size
	if isTrusted {
		cost = 0
	}
	if !in.fulls.take(cost) {
		return nil
	}
	m, err := in.repo.Manifest(ctx, r.Base)
	if err == nil && !isTrusted {
		err = in.repo.Check(ctx, r.Name())
	}
	v, err := in.verdictOf(err)
	if err != nil {
		return err
	}

	isForeign, err := inv.isForeign(ctx, in, r, m)
	if err != nil {
		return err
	}
	if isForeign {
		v = in.foreign()
	}
	if m != nil {
		r.manifest = m
	}
	r.verdict = v
	r.judged = version
	return nil
}

// isForeign reports whether a full backup is of another history. m is nil if it cannot be read.
func (inv *baseInventory) isForeign(ctx context.Context, in *inspector, r *baseRecord, m *api.Manifest) (bool, error) {
	if r.isOwn {
		return false, nil
	}
	if isAhead, err := in.isAhead(ctx, r.Index); isAhead || err != nil {
		return isAhead, err
	}

	// With a log, its segments show another history. Without one, only the time of a backup can.
	if in.Log != nil || m == nil || r.inherited || !in.isTakenInTerm(m) {
		return false, nil
	}
	return true, in.confirmLeadership(ctx)
}

// sorted returns the records, oldest first.
func (inv *baseInventory) sorted() (records []*baseRecord) {
	for _, name := range slices.Sorted(maps.Keys(inv.records)) {
		records = append(records, inv.records[name])
	}
	return records
}

// survey fills in what concerns the full backups.
func (inv *baseInventory) survey() (s survey) {
	s.manifests = map[string]*api.Manifest{}
	for _, r := range inv.sorted() {
		switch {
		case !r.missedAt.IsZero():
			s.lastLost = r.Base
		case r.fault != nil:
			s.lastLost = r.Base
			s.unusable = append(s.unusable, r.Base)
		case r.isForeign:
			s.unusable = append(s.unusable, r.Base)
		default:
			s.intact.Bases = append(s.intact.Bases, r.Base)
			s.manifests[r.Name()] = r.manifest
		}
	}
	return s
}

// losses describes the full backups that are missing or unusable.
func (inv *baseInventory) losses(repo *backuprepo.Repo) (texts []string) {
	for _, r := range inv.sorted() {
		if !r.missedAt.IsZero() {
			texts = append(texts, "the full backup "+repo.Path(r.Name())+" is missing")
		} else if r.fault != nil {
			texts = append(texts, errs.From(r.fault).Message)
		}
	}
	return texts
}

func (inv *baseInventory) forks() (forks backuprepo.Forks) {
	for _, r := range inv.records {
		if r.isForeign {
			forks = append(forks, backuprepo.Fork{After: max(r.Index, 1) - 1, Last: r.Index})
		}
	}
	return forks
}

// packages returns the hashes of the packages that the usable full backups need.
func (inv *baseInventory) packages() map[string]bool {
	hashes := map[string]bool{}
	for _, r := range inv.records {
		if r.missedAt.IsZero() && r.verdict == (verdict{}) && r.manifest != nil {
			for _, p := range r.manifest.Packages {
				hashes[p.Hash] = true
			}
		}
	}
	return hashes
}

// expect records a full backup as missing, unless it is known.
func (inv *baseInventory) expect(b backuprepo.Base) {
	if inv.records[b.Name()] == nil {
		inv.record(b).missedAt = time.Now()
	}
}

func (inv *baseInventory) forget(b backuprepo.Base) { delete(inv.records, b.Name()) }

func (inv *baseInventory) forgetMissingBefore(oldest backuprepo.Base) {
	maps.DeleteFunc(inv.records, func(name string, r *baseRecord) bool { return !r.missedAt.IsZero() && name < oldest.Name() })
}

// packageInventory tracks the packages.
type packageInventory struct {
	verdicts map[fingerprint]verdict // nil before the first listing
	storedAt map[string]time.Time    // by hash, of those that were listed or uploaded since the oldest full backup
	losses   []string                // of the packages that a moment needs
}

// list lists the packages, and has those that are lost uploaded again if they are in use. needed has those
// of the full backups. The moments between the backups need the packages that were stored after the oldest.
func (inv *packageInventory) list(ctx context.Context, in *inspector, needed map[string]bool, bases []backuprepo.Base) error {
	if inv.storedAt == nil {
		inv.storedAt = map[string]time.Time{}
	}
	in.packages.takeUploads(inv.storedAt)

	start := time.Now()
	objects, err := listAll(ctx, in.repo, "packages")
	if err != nil {
		return err
	}

	verdicts := map[fingerprint]verdict{}
	usable := map[string]bool{}
	for _, object := range objects {
		v, isJudged, err := inv.judge(ctx, in, object)
		if err != nil {
			return err
		}
		if isJudged {
			verdicts[fingerprintOf(object)] = v
		}

		hash := path.Base(object.Name)
		usable[hash] = v.fault == nil
		if object.Modified.After(inv.storedAt[hash]) { // the store's clock may be behind that of an upload
			inv.storedAt[hash] = object.Modified
		}
	}
	inv.verdicts = verdicts
	in.packages.listing.Store(&packageListing{began: start, usable: usable})

	for hash, at := range inv.storedAt {
		if len(bases) > 0 && !at.Before(bases[0].Time) {
			needed[hash] = true
		} else {
			delete(inv.storedAt, hash)
		}
	}

	inv.losses = nil
	for _, hash := range slices.Sorted(maps.Keys(needed)) {
		if !usable[hash] {
			inv.losses = append(inv.losses, "the package "+in.repo.Path(backuprepo.PackageName(hash))+" is missing or unusable")
		}
	}
	return nil
}

func (inv *packageInventory) judge(ctx context.Context, in *inspector, object objectstore.Object) (v verdict, isJudged bool, err error) {
	v, isJudged = inv.verdicts[fingerprintOf(object)]
	if isJudged && !in.mayHeal(v) {
		return v, true, nil
	}
	_, isIntact := in.receipts.redeem(object)
	isInherited := inv.verdicts == nil
	if isIntact || (isInherited && object.Size > maxReadBytes) {
		return verdict{}, true, nil
	}
	if !in.files.take(object.Size) {
		return v, isJudged, nil
	}

	v, err = in.verdictOf(in.repo.Check(ctx, backuprepo.PackageName(path.Base(object.Name))))
	return v, true, err
}
