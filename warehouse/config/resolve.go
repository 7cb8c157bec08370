package config

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/quoting"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// resolver computes one client's effective values from one view. It applies included groups, inheritance
// between areas and canary releases, and expands references.
type resolver struct {
	ctx       context.Context // the request's context
	view      state.Reader
	tree      *areas.Tree
	index     *table.Index
	client    *api.Client // nil matches no canary release
	levels    map[string][]string
	sawCanary bool // an item had a canary release, so the result depends on the client

	// These read the index, the tree and the client. The check of dependants replaces them.
	item       func(api.Address) (*table.Row, bool)
	areaLevels func(area string) []string
	isSelected func(*table.Row, *api.Gray) bool
	mayFollow  func(target *selection) bool

	measureOnly bool // resolve returns only the problems
	size        int  // of the last resolved content

	findCuts bool // resolve fills cuts
	cuts     []cutValue

	// mayReadSecret authorizes each secret content; nil allows all. sawSecret records that there was one,
	// so the result depends on the caller. With listWithheld, denied secrets appear among the values,
	// without their bytes.
	keyring       *seal.Keyring
	mayReadSecret func(api.Address) bool
	sawSecret     bool
	listWithheld  bool
	decrypted     int          // number of secrets read so far
	denied        *api.Address // the last secret that mayReadSecret denied
	loadedHashes  []string     // the stored contents that the last resolve read
	placeholder   *table.Row   // the first item that was passed over, because its secret has no value yet

	// During validation, contents that are not yet written override the stored ones. pending is the
	// content being validated, and pendingBatch holds those published along with it.
	pending      *selection
	pendingBatch candidates

	scratch *memory.Scratch // reserves the memory of the last resolved content
}

// candidates are the contents that one command publishes together.
type candidates map[api.Address]*selection

func (s *Service) newResolver(ctx context.Context, v *state.View, c *api.Client) *resolver {
	return newResolver(ctx, v, s.keys, c)
}

func newResolver(ctx context.Context, v *state.View, keys *seal.Keyring, c *api.Client) *resolver {
	res := &resolver{
		ctx:     ctx,
		view:    v,
		keyring: keys,
		tree:    areas.TreeOf(v),
		index:   indexOf(v),
		client:  c,
		levels:  map[string][]string{},
		scratch: memory.NewScratch(ctx),
	}
	res.item = res.index.Item
	res.areaLevels = res.tree.Levels
	res.isSelected = res.selectsClient
	res.mayFollow = res.allow
	return res
}

// selectsClient reports whether a canary release of an item selects the client.
func (res *resolver) selectsClient(row *table.Row, g *api.Gray) bool {
	return res.client != nil && g.Rule.Fits(res.client, row.Path()+"/"+g.Name)
}

// selection is the content of an item that applies to the client, or a candidate that is about to be written.
type selection struct {
	address  api.Address
	content  api.Content
	key      []byte // in table.Contents; nil for a candidate
	bytes    []byte // set only for a candidate
	revision uint64
	release  uint64
	canary   string
}

// load returns the decrypted bytes of a content, without expanding its references.
func (res *resolver) load(p *selection) ([]byte, error) {
	if p.key == nil {
		return p.bytes, nil
	}
	if err := res.ctx.Err(); err != nil {
		return nil, errs.From(err)
	}
	b, ok := table.Content(res.view, p.key)
	if !ok {
		return nil, fmt.Errorf("config: the content of %s is missing", p.address.Path())
	}

	res.loadedHashes = append(res.loadedHashes, p.content.Hash)
	if p.content.Secret {
		res.decrypted++
	}
	return decryptContent(res.keyring, p.address, &p.content, b)
}

// allow reports whether the caller may read a content. It updates sawSecret and denied.
func (res *resolver) allow(p *selection) bool {
	res.sawSecret = res.sawSecret || p.content.Secret
	if !p.content.Secret || res.mayReadSecret == nil || res.mayReadSecret(p.address) {
		return true
	}
	res.denied = new(p.address)
	return false
}

// levelsOf returns an area followed by its ancestors.
func (res *resolver) levelsOf(area string) []string {
	l, ok := res.levels[area]
	if !ok {
		l = res.areaLevels(area)
		res.levels[area] = l
	}
	return l
}

// selectNearest returns the client's content for a key from area, or else from the nearest ancestor that has one.
func (res *resolver) selectNearest(area, group, key string) (selection, bool) {
	for _, level := range res.levelsOf(area) {
		a := api.Address{Area: level, Group: group, Key: key}
		c := res.pendingBatch[a]
		if res.pending != nil && res.pending.address == a {
			c = res.pending
		}
		if c != nil {
			return *c, true
		}
		if row, ok := res.item(a); ok {
			if p, ok := res.selectContent(row); ok {
				return p, true
			}
			if row.AwaitsValue() {
				res.placeholder = cmp.Or(res.placeholder, row)
			}
		}
	}
	return selection{}, false
}

// selectContent returns the item's first canary release that matches the client, or else its current release.
func (res *resolver) selectContent(row *table.Row) (selection, bool) {
	for i := range row.Gray {
		res.sawCanary = true
		if g := &row.Gray[i]; res.isSelected(row, g) {
			return selection{
				address:  row.Address,
				content:  g.Content,
				key:      table.GrayKey(row.ID, g.Name),
				revision: g.Revision,
				canary:   g.Name,
			}, true
		}
	}
	if rel := row.Release; rel != nil {
		return selection{
			address:  row.Address,
			content:  rel.Content,
			key:      table.ReleaseKey(row.ID, rel.Number),
			revision: rel.Revision,
			release:  rel.Number,
		}, true
	}
	return selection{}, false
}

// source is a group that supplies keys. via is "own", "quoted" (included) or "global".
type source struct{ group, via string }

// sources returns the groups that supply a group's keys, in order of precedence: the group itself, the
// groups that it includes, and the global group.
func (res *resolver) sources(group string) []source {
	out := []source{{group, "own"}}
	if g, ok := res.index.Group(group); ok {
		for _, included := range g.Quotes {
			out = append(out, source{included, "quoted"})
		}
	}
	if group != api.GlobalGroup {
		out = append(out, source{api.GlobalGroup, "global"})
	}
	return out
}

// match is an effective value whose references are not yet expanded.
type match struct {
	selection
	via string
}

// find looks up one key in the group's sources.
func (res *resolver) find(area, group, key string) (match, bool) {
	for _, s := range res.sources(group) {
		if p, ok := res.selectNearest(area, s.group, key); ok {
			return match{p, s.via}, true
		}
	}
	return match{}, false
}

// findAll looks up all keys of a group that are not hidden. The result is sorted by key.
func (res *resolver) findAll(area, group string) []match {
	seen := map[string]bool{}
	var out []match
	for _, s := range res.sources(group) {
		for _, key := range res.visibleKeys(area, s.group) {
			if seen[key] {
				continue
			}
			if p, ok := res.selectNearest(area, s.group, key); ok {
				seen[key] = true
				out = append(out, match{p, s.via})
			}
		}
	}
	slices.SortFunc(out, func(a, b match) int { return strings.Compare(a.address.Key, b.address.Key) })
	return out
}

// visibleKeys returns the keys of a group in an area and its ancestors, except hidden ones. It may return duplicates.
func (res *resolver) visibleKeys(area, group string) []string {
	var out []string
	for _, level := range res.levelsOf(area) {
		prefix := string(table.ItemKey(api.Address{Area: level, Group: group}))
		res.index.Ascend(prefix, func(k string, row *table.Row) bool {
			key, ok := strings.CutPrefix(k, prefix)
			if ok && !row.Deleted && !api.Hidden(key) {
				out = append(out, key)
			}
			return ok
		})
	}
	return out
}

// problem describes an unresolved reference.
type problem struct {
	text    string
	fatal   string // a cycle or an exceeded limit, which fails validation, in words that name no item
	missing string // the reference, if its item does not exist
}

// expansion resolves the references of one content.
type expansion struct {
	res       *resolver
	area      string
	out       bytes.Buffer
	remaining int // bytes that may still be written
	problems  []problem
	stack     []string
	escapes   int // escaped references that are being followed
}

// referenceCost is deducted from expansion.remaining for each reference, so that the number of references
// to empty contents is limited too.
const referenceCost = 64

// resolve returns a content with its references expanded. The slice may belong to the view. Its memory
// stays reserved until the next call, or until the caller releases res.scratch.
func (res *resolver) resolve(area string, p *selection) ([]byte, []problem, error) {
	res.scratch.Release()
	res.loadedHashes = res.loadedHashes[:0]
	res.size = 0
	res.cuts = nil
	b, err := res.load(p)
	if err != nil || !p.content.Refs {
		return b, nil, err
	}

	x := &expansion{res: res, area: area, remaining: api.MaxContent, stack: []string{p.address.Path()}}
	if err := x.expand(&p.content, b); err != nil {
		return nil, nil, err
	}
	if res.size > api.MaxContent {
		x.addProblem(tooLarge)
	}
	return x.out.Bytes(), x.problems, nil
}

var tooLarge = problem{
	text:  "the resolved content is larger than " + itoa(api.MaxContent) + " bytes",
	fatal: "its references make it larger than " + itoa(api.MaxContent) + " bytes",
}

// expand writes a content with its references resolved.
func (x *expansion) expand(c *api.Content, b []byte) error {
	findCuts := x.res.findCuts && c.Type == api.YAML && len(x.stack) == 1 // a referenced item is checked on its own
	scanner := quoting.NewScanner(c.Type, b)

	for from := 0; ; {
		ref, ok := nextReference(c, b, from)
		if !ok {
			return x.write(b[from:])
		}
		if err := x.write(b[from:ref.Start]); err != nil {
			return err
		}

		start := x.out.Len()
		inQuotes := c.Escapes && scanner.At(ref.Start).Style == quoting.DoubleQuoted
		if err := x.replace(&ref, b[ref.Start:ref.End], inQuotes); err != nil {
			return err
		}
		if findCuts {
			x.noteCut(b, &ref, scanner.At(ref.Start), start)
		}
		from = ref.End
	}
}

// replace writes the referenced content, or the reference's own text if it cannot be followed.
func (x *expansion) replace(ref *api.Reference, text []byte, inQuotes bool) error {
	if ref.Escaped {
		return x.write(text[1:])
	}

	unresolved, err := x.follow(ref, inQuotes)
	if unresolved == nil {
		return err
	}
	x.addProblem(*unresolved)
	return x.write(text)
}

// write appends to the result. All output must go through it, so that every byte is counted.
func (x *expansion) write(b []byte) error {
	for range x.escapes {
		if len(b) > x.remaining { // each round can multiply the size
			x.remaining = -1
			x.addProblem(tooLarge)
			return nil
		}
		if err := x.res.scratch.Grow(escapeGrowth * len(b)); err != nil {
			return err
		}
		b = quoting.Escape(b)
	}

	x.remaining -= len(b)
	x.res.size += len(b)
	if x.res.measureOnly {
		return nil
	}

	if err := x.res.scratch.Grow(2 * len(b)); err != nil { // the buffer doubles
		return err
	}
	x.out.Write(b)
	return nil
}

// escapeGrowth is the most bytes that quoting.Escape makes of one.
const escapeGrowth = 6

// maxProblems limits the problems reported for one content.
const maxProblems = 20

func (x *expansion) addProblem(p problem) {
	switch {
	case slices.Contains(x.problems, p):
	case len(x.problems) < maxProblems:
		x.problems = append(x.problems, p)
	case p.fatal != "": // fails validation, so it must not be crowded out
		x.problems[maxProblems-1] = p
	}
}

// follow writes the referenced content, or returns why the reference cannot be followed.
func (x *expansion) follow(ref *api.Reference, inQuotes bool) (*problem, error) {
	area := cmp.Or(ref.Area, x.area)

	if x.remaining -= referenceCost; x.remaining < 0 {
		return &tooLarge, nil
	}
	p, ok := x.res.selectNearest(area, ref.Group, ref.Key)
	if !ok {
		return &problem{text: ref.Text() + ": item not found in area " + area + " or its ancestors", missing: ref.Text()}, nil
	}

	path := p.address.Path()
	if !x.res.mayFollow(&p) {
		return &problem{text: ref.Text() + ": " + path + " is secret; reading it requires a separate permission"}, nil
	}
	if slices.Contains(x.stack, path) {
		cycle := strings.Join(append(slices.Clone(x.stack), path), " -> ")
		return &problem{text: ref.Text() + " creates a reference cycle: " + cycle, fatal: "its references form a cycle"}, nil
	}
	if len(x.stack) > api.MaxRefDepth {
		depth := " nested deeper than " + itoa(api.MaxRefDepth) + " references"
		return &problem{text: ref.Text() + " is" + depth, fatal: "one of its references is" + depth}, nil
	}

	b, err := x.res.load(&p)
	if err != nil {
		return nil, err
	}
	if len(b) > x.remaining {
		x.remaining = 0 // or each further reference would load and decrypt its content in vain
		return &tooLarge, nil
	}

	if ref.JSON || inQuotes {
		x.escapes++
		defer func() { x.escapes-- }()
	}
	if !p.content.Refs {
		return nil, x.write(b)
	}

	x.stack = append(x.stack, path)
	err = x.expand(&p.content, b)
	x.stack = x.stack[:len(x.stack)-1]
	return nil, err
}

// evaluation is a client's effective configuration.
type evaluation struct {
	hash     string
	values   []api.Value
	withheld []api.Address // secrets that the client may not read
}

// maxValuesBytes limits the contents in one response. References can make them larger than the stored data.
const maxValuesBytes = 64 << 20

// evaluate computes the combined hash of the values in list and, if withValues is set, the resolved values too.
func (res *resolver) evaluate(area string, list []match, withValues bool) (e evaluation, err error) {
	defer res.scratch.Release()

	h, size := sha256.New(), 0
	for i := range list {
		m := &list[i]
		v := api.Value{
			Key: m.address.Key, Type: m.content.Type, Hash: m.content.Hash, Revision: m.revision,
			Origin: api.Origin{Address: m.address, Release: m.release, Gray: m.canary, Via: m.via}, Secret: m.content.Secret,
		}
		if !res.allow(&m.selection) {
			e.withheld = append(e.withheld, m.address)
			if res.listWithheld {
				e.values = append(e.values, v)
			}
			fmt.Fprintf(h, "%s\x00withheld\n", v.Key)
			continue
		}

		if withValues || m.content.Refs {
			before := res.decrypted
			b, problems, err := res.resolve(area, &m.selection)
			if err != nil {
				return e, err
			}
			v.Secret = v.Secret || res.decrypted > before // it references a secret
			for _, p := range problems {
				v.Problems = append(v.Problems, p.text)
			}
			if m.content.Refs {
				v.Hash = res.hashResolved(&v, b)
			}
			if withValues {
				if size += len(b); size > maxValuesBytes {
					return e, errs.New(errs.TooLarge,
						"response: the resolved contents of group %s in area %s exceed %d bytes in total; request individual keys",
						m.address.Group, area, maxValuesBytes).
						With(errs.Detail{Field: errs.ResponseField, Limit: itoa(maxValuesBytes) + " bytes"})
				}
				if err := memory.Reserve(res.ctx, len(b)); err != nil {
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

// hashResolved returns the hash of the value that was just resolved. For a value that contains a secret
// it uses the hashes of the stored contents, not the plaintext: the list of listeners shows configuration
// hashes, against which anybody could test guesses.
func (res *resolver) hashResolved(v *api.Value, resolved []byte) string {
	if v.Secret {
		return hashOf(v.Type, []byte(strings.Join(slices.Concat(res.loadedHashes, v.Problems), "\n")))
	}
	return hashOf(v.Type, resolved)
}

// areaByScope returns the area of the first scope that matches the client, or else the root area.
func (res *resolver) areaByScope() string {
	for _, s := range res.index.Scopes() {
		if s.Rule.Fits(res.client, "scope/"+s.Name) {
			return s.Area
		}
	}
	return "default"
}
