package config

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// reading works out effective values over one view for one client.
type reading struct {
	ctx    context.Context // of the request
	r      state.Reader
	tree   *areas.Tree
	x      *table.Index
	client *api.Client // nil gets no gray release
	levels map[string][]string
	gray   bool // a gray release was asked: other clients may get something else

	// Secret contents are given to those whom may allows, nil to all. secrets tells that there
	// were some, so that others may get something else. A masked reading names the others'.
	ring    *seal.Keyring
	may     func(api.Address) bool
	secrets bool
	masked  bool
	opened  int          // how many secrets were read
	refused *api.Address // the last secret that may did not allow
	loaded  []string     // hashes of the stored contents that the last resolved one was made of

	// own stands in for the content of one item that is not written yet; with, for
	// those of others that are written together with it.
	own  *candidate
	with candidates

	scratch *memory.Scratch // for the content that was resolved last
}

type candidate struct {
	address api.Address
	content api.Content
	bytes   []byte
}

// candidates are contents that are written at once.
type candidates map[api.Address]*candidate

func (s *Service) newReading(ctx context.Context, v *state.View, c *api.Client) *reading {
	return &reading{ctx: ctx, r: v, ring: s.keys, tree: areas.TreeOf(v), x: indexOf(v), client: c, levels: map[string][]string{}, scratch: memory.NewScratch(ctx)}
}

// picked is the content that a client gets of one item.
type picked struct {
	address  api.Address
	content  api.Content
	key      []byte // of the content
	bytes    []byte // of a candidate
	revision uint64
	release  uint64
	gray     string
}

func (d *reading) load(p *picked) ([]byte, error) {
	if p.key == nil {
		return p.bytes, nil
	}
	if err := d.ctx.Err(); err != nil {
		return nil, errs.From(err)
	}
	b, ok := table.Content(d.r, p.key)
	if !ok {
		return nil, fmt.Errorf("config: the content of %s is missing", p.address.Path())
	}

	d.loaded = append(d.loaded, p.content.Hash)
	if p.content.Secret {
		d.opened++
	}
	return openContent(d.ring, p.address, &p.content, b)
}

// maySee notes that a content is secret, and tells whether the reading may have it.
func (d *reading) maySee(p *picked) bool {
	d.secrets = d.secrets || p.content.Secret
	if !p.content.Secret || d.may == nil || d.may(p.address) {
		return true
	}
	d.refused = new(p.address)
	return false
}

func (d *reading) levelsOf(area string) []string {
	l, ok := d.levels[area]
	if !ok {
		l = d.tree.Levels(area)
		d.levels[area] = l
	}
	return l
}

// pick gives what the nearest level has for the client.
func (d *reading) pick(area, group, key string) (picked, bool) {
	for _, level := range d.levelsOf(area) {
		a := api.Address{Area: level, Group: group, Key: key}
		c := d.with[a]
		if d.own != nil && d.own.address == a {
			c = d.own
		}
		if c != nil {
			return picked{address: a, content: c.content, bytes: c.bytes}, true
		}
		if row, ok := d.x.Item(a); ok {
			if p, ok := d.choose(row); ok {
				return p, true
			}
		}
	}
	return picked{}, false
}

// choose gives the content of one item that the client gets: that of the first gray release
// that picks it, else what is published.
func (d *reading) choose(row *table.Row) (picked, bool) {
	for i := range row.Gray {
		d.gray = true
		if g := &row.Gray[i]; d.client != nil && g.Rule.Fits(d.client, row.Path()+"/"+g.Name) {
			return picked{address: row.Address, content: g.Content, key: table.GrayKey(row.ID, g.Name), revision: g.Revision, gray: g.Name}, true
		}
	}
	if rel := row.Release; rel != nil {
		return picked{address: row.Address, content: rel.Content, key: table.ReleaseKey(row.ID, rel.Number), revision: rel.Revision, release: rel.Number}, true
	}
	return picked{}, false
}

// source is a group that gives keys, and why.
type source struct{ group, via string }

func (d *reading) sources(group string) []source {
	out := []source{{group, "own"}}
	if g, ok := d.x.Group(group); ok {
		for _, q := range g.Quotes {
			out = append(out, source{q, "quoted"})
		}
	}
	if group != api.GlobalGroup {
		out = append(out, source{api.GlobalGroup, "global"})
	}
	return out
}

// found is one effective value before it is resolved.
type found struct {
	picked
	via string
}

// find gives one key of a group: own over quoted over global.
func (d *reading) find(area, group, key string) (found, bool) {
	for _, s := range d.sources(group) {
		if p, ok := d.pick(area, s.group, key); ok {
			return found{p, s.via}, true
		}
	}
	return found{}, false
}

// all gives every key of a group that clients see, in order.
func (d *reading) all(area, group string) []found {
	have := map[string]bool{}
	var out []found
	for _, s := range d.sources(group) {
		for _, key := range d.keys(area, s.group) {
			if have[key] {
				continue
			}
			if p, ok := d.pick(area, s.group, key); ok {
				have[key] = true
				out = append(out, found{p, s.via})
			}
		}
	}
	slices.SortFunc(out, func(a, b found) int { return strings.Compare(a.address.Key, b.address.Key) })
	return out
}

// keys gives the keys that clients see of one group in an area and those above.
func (d *reading) keys(area, group string) []string {
	var out []string
	for _, level := range d.levelsOf(area) {
		prefix := string(table.ItemKey(api.Address{Area: level, Group: group}))
		d.x.Ascend(prefix, func(k string, row *table.Row) bool {
			key, ok := strings.CutPrefix(k, prefix)
			if ok && !row.Deleted && !api.Hidden(key) {
				out = append(out, key)
			}
			return ok
		})
	}
	return out
}

// problem is a reference that stands unresolved.
type problem struct {
	text  string
	fatal bool // a loop, or too deep, or too large: no change elsewhere would be meant to cure it
}

// expansion resolves the references of one content.
type expansion struct {
	d        *reading
	area     string
	out      bytes.Buffer
	room     int // bytes that may still be written
	problems []problem
	stack    []string
}

// stepCost is what one reference costs of the room even when it is empty, so that
// many of them end too.
const stepCost = 64

// resolve gives the bytes that a client gets. The slice may be the state's. Its memory stays reserved
// until the next call, or until the caller releases d.scratch.
func (d *reading) resolve(area string, p *picked) ([]byte, []problem, error) {
	d.scratch.Release()
	d.loaded = d.loaded[:0]
	b, err := d.load(p)
	if err != nil || !p.content.Refs {
		return b, nil, err
	}

	x := &expansion{d: d, area: area, room: api.MaxContent, stack: []string{p.address.Path()}}
	if err := x.expand(b); err != nil {
		return nil, nil, err
	}
	if x.out.Len() > api.MaxContent {
		x.note(tooLarge)
	}
	return x.out.Bytes(), x.problems, nil
}

var tooLarge = problem{"the resolved content is larger than " + itoa(api.MaxContent) + " bytes", true}

// expand writes a content with its references resolved.
func (x *expansion) expand(b []byte) error {
	for from := 0; ; {
		ref, ok := api.NextReference(b, from)
		if !ok {
			return x.write(b[from:])
		}
		if err := x.write(b[from:ref.Start]); err != nil {
			return err
		}
		if err := x.replace(&ref, b[ref.Start:ref.End]); err != nil {
			return err
		}
		from = ref.End
	}
}

// replace writes what a reference stands for, or its text if it cannot be followed.
func (x *expansion) replace(ref *api.Reference, text []byte) error {
	if ref.Escaped {
		return x.write(text[1:])
	}

	why, err := x.follow(ref)
	if why == nil {
		return err
	}
	x.note(*why)
	return x.write(text)
}

// write is the one way into the result, so that every byte is counted.
func (x *expansion) write(b []byte) error {
	if err := x.d.scratch.Grow(2 * len(b)); err != nil { // the buffer doubles
		return err
	}
	x.room -= len(b)
	x.out.Write(b)
	return nil
}

// maxProblems bounds what is told of one content.
const maxProblems = 20

func (x *expansion) note(p problem) {
	switch {
	case slices.Contains(x.problems, p):
	case len(x.problems) < maxProblems:
		x.problems = append(x.problems, p)
	case p.fatal: // it rejects the content, so harmless ones must not hide it
		x.problems[maxProblems-1] = p
	}
}

// follow writes what a reference stands for, or returns why it cannot be followed.
func (x *expansion) follow(ref *api.Reference) (*problem, error) {
	area := ref.Area
	if area == "" {
		area = x.area
	}

	if x.room -= stepCost; x.room < 0 {
		return &tooLarge, nil
	}
	p, ok := x.d.pick(area, ref.Group, ref.Key)
	if !ok {
		return &problem{ref.Text() + ": item not found in area " + area + " or its ancestors", false}, nil
	}

	path := p.address.Path()
	if !x.d.maySee(&p) {
		return &problem{ref.Text() + ": " + path + " is secret; reading it requires a separate permission", false}, nil
	}
	if slices.Contains(x.stack, path) {
		return &problem{ref.Text() + " creates a reference cycle: " + strings.Join(append(slices.Clone(x.stack), path), " -> "), true}, nil
	}
	if len(x.stack) > api.MaxRefDepth {
		return &problem{ref.Text() + " is nested deeper than " + itoa(api.MaxRefDepth) + " references", true}, nil
	}

	b, err := x.d.load(&p)
	if err != nil {
		return nil, err
	}
	if len(b) > x.room {
		x.room = 0 // or each further reference would load and decrypt its content in vain
		return &tooLarge, nil
	}
	if !p.content.Refs {
		return nil, x.write(b)
	}

	x.stack = append(x.stack, path)
	err = x.expand(b)
	x.stack = x.stack[:len(x.stack)-1]
	return nil, err
}

// evaluated is what a client gets.
type evaluated struct {
	hash     string
	values   []api.Value
	withheld []api.Address // secrets that the client may not have
}

// maxValuesBytes bounds the contents that one answer holds. References make them larger
// than what is stored.
const maxValuesBytes = 64 << 20

// evaluate works out a set of values: their hash, and with values themselves.
func (d *reading) evaluate(area string, list []found, values bool) (e evaluated, err error) {
	defer d.scratch.Release()

	h, size := sha256.New(), 0
	for i := range list {
		f := &list[i]
		v := api.Value{
			Key: f.address.Key, Type: f.content.Type, Hash: f.content.Hash, Revision: f.revision,
			Origin: api.Origin{Address: f.address, Release: f.release, Gray: f.gray, Via: f.via}, Secret: f.content.Secret,
		}
		if !d.maySee(&f.picked) {
			if e.withheld = append(e.withheld, f.address); d.masked {
				e.values = append(e.values, v)
			}
			fmt.Fprintf(h, "%s\x00withheld\n", v.Key)
			continue
		}

		if values || f.content.Refs {
			before := d.opened
			b, problems, err := d.resolve(area, &f.picked)
			if err != nil {
				return e, err
			}
			v.Secret = v.Secret || d.opened > before // by a reference
			for _, p := range problems {
				v.Problems = append(v.Problems, p.text)
			}
			if f.content.Refs {
				v.Hash = d.hashResolved(&v, b)
			}
			if values {
				if size += len(b); size > maxValuesBytes {
					return e, errs.New(errs.TooLarge, "response: the resolved contents of group %s in area %s exceed %d bytes in total; request individual keys", f.address.Group, area, maxValuesBytes).
						With(errs.Detail{Field: "answer", Limit: itoa(maxValuesBytes) + " bytes"})
				}
				if err := memory.Reserve(d.ctx, len(b)); err != nil {
					return e, err
				}
				v.Bytes = bytes.Clone(b)
				e.values = append(e.values, v)
			}
		}

		fmt.Fprintf(h, "%s\x00%s\n", v.Key, v.Hash)
	}

	e.hash = hex.EncodeToString(h.Sum(nil)[:16])
	return e, nil
}

// hashResolved gives the hash of the value that was just resolved. One with a secret is hashed by what is
// stored: the list of listeners shows their versions, against which anybody could try guesses.
func (d *reading) hashResolved(v *api.Value, resolved []byte) string {
	if v.Secret {
		return hashOf(v.Type, []byte(strings.Join(slices.Concat(d.loaded, v.Problems), "\n")))
	}
	return hashOf(v.Type, resolved)
}

// scopeOf gives the area of the first scope that fits the client, else the root.
func (d *reading) scopeOf() string {
	for _, s := range d.x.Scopes() {
		if s.Rule.Fits(d.client, "scope/"+s.Name) {
			return s.Area
		}
	}
	return "default"
}

// check refuses a content that does not fit its type or the item's schema, and one
// whose references cannot work. With references it is the resolved content that
// counts, unless some cannot be resolved yet; then the content as it stands may
// fit instead. A reference to a secret that the caller may not read is not resolved.
func (s *Service) check(ctx context.Context, v *state.View, a api.Address, c api.Content, b []byte, with candidates) error {
	row, known := indexOf(v).Item(a)
	schema, err := s.schemaOf(v, row, known)
	if err != nil {
		return err
	}

	if c.Secret && !s.callerMayRead(ctx)(a) {
		if schema != nil {
			return errSchemaOnSecret(a)
		}
		return nil // its type was checked when it was written
	}
	if err = s.checkUnder(ctx, v, a, c, b, schema, with); c.Secret {
		return withoutDetails(err)
	}
	return err
}

func (s *Service) checkUnder(ctx context.Context, v *state.View, a api.Address, c api.Content, b []byte, schema jsonSchema, with candidates) error {
	d := s.newReading(ctx, v, &api.Client{})
	if !c.Refs {
		return fits(ctx, c.Type, b, schema)
	}

	defer d.scratch.Release()
	d.may = s.callerMayRead(ctx)
	d.own, d.with = &candidate{address: a, content: c, bytes: b}, with
	resolved, problems, err := d.resolve(a.Area, &picked{address: a, content: c, bytes: b})
	if err != nil {
		return err
	}
	for _, p := range problems {
		if p.fatal {
			return errs.New(errs.InvalidArgument, "content: %s", p.text).With(errs.Detail{Field: "content", Help: p.text})
		}
	}

	err = fits(ctx, c.Type, resolved, schema)
	if err != nil && !errs.Has(err, errs.InvalidArgument) {
		return err // it was not checked
	}
	if err != nil && len(problems) > 0 && fits(ctx, c.Type, b, nil) == nil {
		return nil // what is missing may yet make it fit
	}
	if err != nil && d.refused != nil {
		return badContent(c.Type, fmt.Errorf("validated with the reference to %[1]s unresolved, because you may not read secret/%[1]s", d.refused.Path()))
	}
	if d.secrets {
		return withoutDetails(err)
	}
	return err
}
