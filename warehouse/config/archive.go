package config

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
	"nekoq/warehouse/config/internal/table"
)

// Export calls fn for each published item, including hidden ones, of a group, an area or all areas. After
// an item it calls fn once for each requested part (a history entry, a draft, or a scheduled or canary
// release), with the item's address.
//
// The export is a consistent snapshot, whose revision every call receives in AsOf. fn must not block for
// long, because the open view delays the reuse of space in the state file.
func (s *Service) Export(ctx context.Context, req api.ExportRequest, fn func(api.Archived) error) error {
	if err := req.Check(); err != nil {
		return err
	}
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()
	if err := checkAreaExists(v, req.Area); err != nil {
		return err
	}
	asOf, exported := v.Revision(), false

	emit := func(item api.Archived) error {
		if err := ctx.Err(); err != nil {
			return errs.From(err)
		}
		item.AsOf, exported = asOf, true
		return fn(item)
	}

	indexOf(v).AscendIn(req.Area, req.Group, "", func(_ string, row *table.Row) bool {
		if !row.Deleted {
			err = exportItem(v, row, &req, emit)
		}
		return err == nil
	})

	if err == nil && !exported && req.Group != "" { // a group exists only through its items
		err = errs.New(errs.NotFound, "group: %s has nothing to export", strings.TrimPrefix(req.Area+"/"+req.Group, "/")).
			With(errs.Detail{Field: "group", Value: req.Group})
	}
	return err
}

// exportItem emits an item and its parts, unless it has neither a release nor a requested part. For an
// item with secret content it emits only the address.
func exportItem(v *state.View, row *table.Row, req *api.ExportRequest, emit func(api.Archived) error) error {
	if row.IsSecret() {
		return emit(api.Archived{Address: row.Address, Secret: true})
	}
	parts, err := partsOf(v, row, req)
	if err != nil || (row.Release == nil && len(parts) == 0) {
		return err
	}

	item, err := toArchived(v, row)
	if err != nil {
		return err
	}
	if len(req.With) > 0 {
		item.ReadOnly = row.ReadOnly
	}
	item.Created = creationOf(row)
	if row.Release != nil {
		item.Number = row.Release.Number
	}
	if err := emit(item); err != nil {
		return err
	}

	for i := range parts {
		p := &parts[i]
		if p.key != nil {
			b, err := contentAt(v, p.key, itemContent)
			if err != nil {
				return err
			}
			p.Bytes = bytes.Clone(b)
		}
		if err := emit(api.Archived{Address: row.Address, Parts: []api.ArchivedPart{p.ArchivedPart}}); err != nil {
			return err
		}
		p.Bytes = nil
	}
	return nil
}

// keyedPart is a part with the key of its bytes in table.Contents. The key is nil for a deletion.
type keyedPart struct {
	api.ArchivedPart
	key []byte
}

func newArchivedPart(kind string, c *api.Content, s *api.Stamp) api.ArchivedPart {
	return api.ArchivedPart{Kind: kind, Type: c.Type, Escapes: archivedEscapes(c), Time: s.Time, Actor: s.Actor, Comment: s.Comment}
}

// partsOf returns the requested parts of an item without their bytes. The history comes first, oldest to
// newest, and omits secret and concealed releases.
func partsOf(v *state.View, row *table.Row, req *api.ExportRequest) (out []keyedPart, err error) {
	if req.Has(api.WithHistory) {
		lastSecret, err := lastSecretRelease(v, row)
		if err != nil {
			return nil, err
		}

		err = table.Releases(v, row.ID, 0, func(rel api.Release) bool {
			if rel.Secret || isConcealed(&rel, lastSecret) {
				return true
			}
			p := keyedPart{ArchivedPart: newArchivedPart(api.PartHistory, &rel.Content, &rel.Stamp)}
			p.Number, p.By, p.From, p.Name = rel.Number, rel.By, rel.From, rel.Gray
			if rel.By != api.ByDelete {
				p.key = table.ReleaseKey(row.ID, rel.Number)
			}
			out = append(out, p)
			return true
		})
		if err != nil {
			return nil, err
		}
		slices.Reverse(out)
	}

	if d := row.Draft; d != nil && req.Has(api.WithDrafts) {
		p := keyedPart{newArchivedPart(api.PartDraft, &d.Content, &d.Stamp), table.SlotKey(row.ID, table.SlotDraft)}
		p.Base = staleBase(v, row, table.WhichDraft)
		out = append(out, p)
	}
	if c := row.Scheduled; c != nil && req.Has(api.WithDrafts) {
		p := keyedPart{newArchivedPart(api.PartScheduled, &c.Content, &c.Stamp), table.SlotKey(row.ID, table.SlotScheduled)}
		p.At = &c.At
		p.Base = staleBase(v, row, table.WhichScheduled)
		out = append(out, p)
	}

	if req.Has(api.WithGray) {
		for i := range row.Gray {
			g := &row.Gray[i]
			p := keyedPart{newArchivedPart(api.PartGray, &g.Content, &g.Stamp), table.GrayKey(row.ID, g.Name)}
			p.Name, p.Priority, p.Rule = g.Name, g.Priority, &g.Rule
			p.Base = staleBase(v, row, table.WhichCanary(g.Name))
			out = append(out, p)
		}
	}
	return out, nil
}

// Import imports a zip file atomically. Its paths have the form area/group/key. They may be group/key if
// req.Area is set, or just key if req.Group is set too. The request's area and group override those in
// the paths.
func (s *Service) Import(ctx context.Context, req api.ImportRequest) (*api.Outcome, error) {
	if err := (&api.ItemsRequest{Area: req.Area, Group: req.Group}).Check(); err != nil {
		return nil, err
	}

	// The gate has required admin, except for an import of drafts.
	byAdmin := !req.Draft || auth.May(ctx, s.auth, api.Import.Needs(&api.ImportRequest{Area: req.Area, Group: req.Group}))
	if !byAdmin && req.Comment == api.PlaceholderComment {
		return nil, errs.New(errs.Forbidden, "comment: importing placeholders for secrets needs the permission admin")
	}

	list, err := s.unpack(ctx, &req)
	if err != nil {
		return nil, err
	}
	return s.importItems(ctx, importBatch{
		items:    list,
		ifExists: req.IfExists,
		draft:    req.Draft,
		force:    req.Force,
		dryRun:   req.DryRun,
		comment:  req.Comment,
		by:       api.ByImport,
		byAdmin:  byAdmin,
	})
}

func badArchive(format string, args ...any) error {
	return errs.New(errs.InvalidArgument, "archive: "+format, args...).
		With(errs.Detail{Field: "archive", Limit: "a zip file of area/group/key entries"})
}

// maxFiles limits the number of files in an archive.
const maxFiles = 20 * api.MaxIntake

// unpack returns the items in the request's archive. It rejects files that belong to no item or part.
func (s *Service) unpack(ctx context.Context, req *api.ImportRequest) ([]api.Archived, error) {
	z, err := zip.NewReader(bytes.NewReader(req.Archive), int64(len(req.Archive)))
	if err != nil {
		return nil, badArchive("not a zip file: %s", err)
	}

	if len(z.File) > maxFiles {
		return nil, badArchive("contains %d files; the limit is %d", len(z.File), maxFiles)
	}
	entries, err := format.ZipFiles(z)
	if err != nil {
		return nil, badArchive("%s", err)
	}
	if err := s.stripTopDir(ctx, entries); err != nil {
		return nil, err
	}
	if err := s.reserveUnpacked(ctx, entries); err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	var order []string
	var m api.Manifest

	for _, f := range entries {
		name := f.Name
		b, err := readEntry(f)
		if err != nil {
			return nil, err
		}
		if _, duplicate := files[name]; duplicate {
			return nil, badArchive("duplicate entry %q", name)
		}
		files[name] = b
		if name == api.ManifestName {
			if err := readManifest(ctx, b, &m); err != nil {
				return nil, err
			}
			continue
		}
		order = append(order, name)
	}
	return assembleItems(req, &m, files, order)
}

// stripTopDir removes a common top directory from the entries' names, for an archive that was made of the
// directory around the areas. If an area has that directory's name, the files are more likely nested one
// level too deep, and the names are left unchanged.
func (s *Service) stripTopDir(ctx context.Context, entries []*zip.File) error {
	top := ""
	for _, f := range entries {
		if f.Name == api.ManifestName || format.IsLitter(f.Name) {
			continue
		}
		first, rest, _ := strings.Cut(f.Name, "/")
		if (top != "" && first != top) || strings.Count(rest, "/") != 2 || first == ".." {
			return nil
		}
		top = first
	}
	if top == "" {
		return nil
	}

	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()
	if errs.Has(checkAreaExists(v, top), errs.NotFound) {
		for _, f := range entries {
			f.Name = strings.TrimPrefix(f.Name, top+"/")
		}
	}
	return nil
}

// reserveUnpacked checks the unpacked size and reserves memory for it. It can trust the declared sizes,
// because package zip fails on a file that is longer.
func (s *Service) reserveUnpacked(ctx context.Context, entries []*zip.File) error {
	limit, size := uint64(s.cfg.Load().MaxImportBytes)+1<<20, uint64(0) // 1 MiB extra for the manifest
	for _, f := range entries {
		if f.UncompressedSize64 > limit-size {
			return errs.New(errs.TooLarge, "archive: the unpacked size exceeds config.max_import_bytes").
				With(errs.Detail{Field: "config.max_import_bytes"})
		}
		size += f.UncompressedSize64
	}
	return memory.FromContext(ctx).Cover(int64(size))
}

var measureManifest = operation.JSONLimit[struct{ Manifest api.Manifest }]("Manifest")

// manifestEntryBytes is the memory reserved for each item and part of a manifest.
const manifestEntryBytes = 128

// readManifest checks a manifest's limits, reserves memory for it and decodes it.
func readManifest(ctx context.Context, b []byte, m *api.Manifest) error {
	b, err := api.PlainText(b)
	if err == nil {
		err = measureManifest(b)
	}
	if err == nil {
		entries := bytes.Count(b, []byte("{")) + bytes.Count(b, []byte("null"))
		if err := memory.Reserve(ctx, entries*manifestEntryBytes); err != nil {
			return err
		}
		err = decodeManifest(b, m)
	}
	if err != nil {
		return badArchive("cannot read %s: %s", api.ManifestName, err)
	}
	return nil
}

// decodeManifest rejects unknown fields, because their data would be lost silently.
func decodeManifest(b []byte, m *api.Manifest) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(m); err != nil {
		return err
	}
	if _, err := dec.Token(); err != io.EOF {
		return errors.New("unexpected data after the end of the manifest")
	}
	return nil
}

// assembleItems combines the files with their metadata from the manifest. order lists the file names in
// archive order.
func assembleItems(req *api.ImportRequest, m *api.Manifest, files map[string][]byte, order []string) (list []api.Archived, err error) {
	manifestItems := map[string]*api.Archived{}
	partFiles := 0

	// Every file that the manifest lists must exist. Attach the files of parts to their items.
	for i := range m.Items {
		item := &m.Items[i]
		switch {
		case manifestItems[item.Path()] != nil:
			return nil, badArchive("%s lists %q twice", api.ManifestName, item.Path())
		case item.Unpublished && len(item.Parts) == 0:
			return nil, badArchive("%s lists %q, which has neither a release nor any other content", api.ManifestName, item.Path())
		}
		manifestItems[item.Path()] = item
		if m.Revision != 0 {
			completeEscapes(item)
		}

		for j := range item.Parts {
			name := item.Parts[j].File(item.Address)
			if name == "" {
				continue
			}
			b, ok := files[name]
			if !ok {
				return nil, badArchive("%s lists %q, which is missing", api.ManifestName, name)
			}
			item.Parts[j].Bytes = b
			partFiles++
		}

		if item.Unpublished {
			order = append(order, item.Path())
		} else if _, ok := files[item.Path()]; !ok {
			return nil, badArchive("%s lists %q, which is missing; remove that entry, or omit %s", api.ManifestName, item.Path(), api.ManifestName)
		}
	}

	// A file that the manifest does not list becomes an item without metadata.
	for _, name := range order {
		if api.PartsFile(name) {
			partFiles--
			continue
		}
		var item api.Archived
		if listed := manifestItems[name]; listed != nil {
			item = *listed
		} else if format.IsLitter(name) {
			continue
		}
		item.Bytes = files[name]
		address, err := addressOfFile(req, name)
		if err != nil {
			return nil, err
		}
		if address == item.Address {
			item.Created = item.AsOf // the reverse of Manifest.Add
			item.AsOf = m.Revision
		} else { // the export says nothing about the item at this address
			item.Created = 0
			item.AsOf = 0
		}
		item.Address = address
		list = append(list, item)
	}

	if len(list) == 0 {
		return nil, badArchive("contains no items")
	}
	if partFiles != 0 {
		return nil, badArchive("the files in _more/ do not match those listed in %s", api.ManifestName)
	}
	return list, nil
}

// maxReleaseNumber limits imported release numbers. It leaves headroom, because later releases continue from them.
const maxReleaseNumber = math.MaxInt64 / 2

// prepareParts validates an item's parts and adds them to its op. The op stays a plain publish or draft
// if the item needs nothing more.
func (s *Service) prepareParts(v *state.View, batch *importBatch, item *api.Archived, op *table.Op, check contentChecker) error {
	if len(item.Parts) == 0 && !item.ReadOnly && !item.Unpublished {
		return nil
	}
	if batch.draft {
		return errs.Invalid("draft", true, "false, because the archive contains drafts, canary releases or history")
	}

	op.Verb, op.Number = table.DoImport, item.Number
	if item.ReadOnly {
		op.ReadOnly = &item.ReadOnly
	}

	last := uint64(0)
	for i := range item.Parts {
		p := &item.Parts[i]
		part, err := s.preparePart(v, p, check)
		if err == nil && p.Kind == api.PartScheduled && part.Kind == api.PartDraft && slices.ContainsFunc(item.Parts, isDraft) {
			batch.warn(item.Address, "the overdue scheduled release is not imported, because the item also has a draft; "+
				"its content remains in the archive")
			continue
		}

		if err == nil && p.Kind == api.PartHistory {
			if p.Number <= last || p.Number > maxReleaseNumber {
				err = errs.Invalid("number", p.Number, "release numbers in ascending order, starting at 1")
			}
			last = p.Number
		}
		if err != nil {
			e := errs.From(err)
			return errs.New(e.Code, "%s: %s", partName(p), e.Message)
		}
		if base, isStale := archivedBase(item, p); isStale {
			part.Release = &api.Release{Number: base}
		}
		op.Parts = append(op.Parts, part)
	}
	return nil
}

func isDraft(p api.ArchivedPart) bool { return p.Kind == api.PartDraft }

func partName(p *api.ArchivedPart) string {
	switch p.Kind {
	case api.PartHistory:
		return p.Kind + " " + strconv.FormatUint(p.Number, 10)
	case api.PartGray:
		return p.Kind + " " + p.Name
	}
	return p.Kind
}

// preparePart validates one part of an item that has passed Archived.Check. Old releases need not match
// the current schema, because a rollback validates them.
func (s *Service) preparePart(v *state.View, p *api.ArchivedPart, check contentChecker) (out table.Part, err error) {
	if err := checkText("comment", p.Comment); err != nil {
		return out, err
	}

	out = table.Part{Kind: p.Kind, Bytes: p.Bytes, Comment: p.Comment}
	switch p.Kind {
	case api.PartHistory:
		return s.prepareHistoryPart(v, p, out)
	case api.PartDraft:
	case api.PartScheduled:
		switch now := s.clock.Now(); {
		case p.At == nil:
			return out, errs.Invalid("at", "", "the time of the scheduled release")
		case p.At.After(now.Add(maxScheduleAhead)):
			return out, errs.Invalid("at", p.At.Format(time.RFC3339), "a time within ten years")
		case !p.At.After(now):
			out.Kind = api.PartDraft // overdue, so leave it for a user to review
		default:
			out.At = new(p.At.UTC())
		}
	case api.PartGray:
		if p.Rule == nil {
			return out, errs.Invalid("rule", "", "the rule of the canary release")
		}
		if err := p.Rule.Check("rule"); err != nil {
			return out, err
		}
		out.Name, out.Priority, out.Rule = p.Name, p.Priority, p.Rule
	default:
		return out, errs.Invalid("kind", p.Kind, "draft, scheduled, gray or history")
	}

	c, err := check(p.Type, p.Bytes, p.Escapes)
	out.Content = &c
	return out, err
}

func (s *Service) prepareHistoryPart(v *state.View, p *api.ArchivedPart, out table.Part) (table.Part, error) {
	if len(p.Actor) > command.MaxActorBytes {
		return out, errs.Invalid("actor", p.Actor, "up to "+itoa(command.MaxActorBytes)+" bytes")
	}

	if p.Name != "" {
		if err := api.CheckGroup("name", p.Name); err != nil {
			return out, err
		}
	}

	switch p.By {
	case api.ByDelete:
		out.Bytes = nil
	case api.ByPublish, api.BySchedule, api.ByRollback, api.ByPromote, api.ByImport, api.ByClone:
		c, err := s.describeContent(p.Type, p.Bytes)
		if err != nil {
			return out, err
		}
		c.Escapes = importedEscapes(v, nil /* row */, &c, p.Bytes, p.Escapes)
		out.Content = &c
	default:
		return out, errs.Invalid("by", p.By, "publish, schedule, rollback, promote, import, clone or delete")
	}

	out.Release = &api.Release{
		Number: p.Number, By: p.By, From: p.From, Gray: p.Name,
		Stamp: api.Stamp{Time: p.Time.UTC(), Actor: p.Actor, Comment: p.Comment},
	}
	return out, nil
}

func readEntry(f *zip.File) ([]byte, error) {
	rc, err := f.Open()
	if err != nil {
		return nil, badArchive("cannot read %s: %s", f.Name, err)
	}
	defer func() { _ = rc.Close() }()
	b, err := io.ReadAll(rc)
	if err != nil {
		return nil, badArchive("cannot read %s: %s", f.Name, err)
	}
	return b, nil
}

// addressOfFile returns the item address for a path in the archive.
func addressOfFile(req *api.ImportRequest, name string) (a api.Address, err error) {
	parts := strings.Split(name, "/")
	minParts := 3
	if req.Area != "" {
		minParts = 2
		if req.Group != "" {
			minParts = 1
		}
	}
	if len(parts) < minParts || len(parts) > 3 {
		return a, badArchive("%q is not a valid item path: use area/group/key, group/key if area is given, or key if area and group are given", name)
	}

	a.Key = parts[len(parts)-1]
	if len(parts) > 1 {
		a.Group = parts[len(parts)-2]
	}
	if len(parts) > 2 {
		a.Area = parts[0]
	}

	a.Area = cmp.Or(req.Area, a.Area)
	a.Group = cmp.Or(req.Group, a.Group)
	return a, nil
}
