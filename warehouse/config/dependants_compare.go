package config

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// The work of a comparison is counted in bytes of resolved content, with a surcharge for each step.
const (
	maxCheckBytes = 512 << 20
	lookupCost    = 16
	resolveCost   = 1 << 10
	schemaCost    = 8 << 10
)

// comparison checks that no value with references is in a worse condition after a change than before it, for
// any area and any combination of canary releases.
type comparison struct {
	ctx           context.Context
	checker       *dependantsChecker
	view          *state.View
	caller        *callerAccess
	before, after *snapshot

	changed       map[api.Address]*table.Row // the items that serve something else, or have another schema
	moved         []string
	changedAreas  map[string]bool       // those that are moved, or have a changed item
	unstoredAreas map[itemName][]string // of the items that only the snapshots have

	families  map[itemName]*family
	audiences map[string][]audience // by the canaries that they divide
	findings  map[string]finding    // by the hashes of content and schema
	spent     int
}

func (d *dependantsChecker) newComparison(ctx context.Context, v *state.View, caller *callerAccess, before, after *snapshot) *comparison {
	c := &comparison{
		ctx: ctx, checker: d, view: v, caller: caller, before: before, after: after,
		changed:       map[api.Address]*table.Row{},
		changedAreas:  map[string]bool{},
		unstoredAreas: map[itemName][]string{},
		families:      map[itemName]*family{},
		audiences:     map[string][]audience{},
		findings:      map[string]finding{},
	}

	for a, row := range after.Rows {
		if _, stored := indexOf(v).Item(a); !stored {
			c.unstoredAreas[nameOf(a)] = append(c.unstoredAreas[nameOf(a)], a.Area)
		}
		if !servesSame(c.rowBefore(a), row) {
			c.changed[a] = row
			c.changedAreas[a.Area] = true
		}
	}

	for area := range after.parents {
		if old := before.levels(area); old != nil && !slices.Equal(old, after.levels(area)) {
			c.moved = append(c.moved, area)
			c.changedAreas[area] = true
		}
	}
	return c
}

// rowBefore returns an empty row for an item that did not exist.
func (c *comparison) rowBefore(a api.Address) *table.Row {
	if row, existed := c.before.Item(a); existed {
		return row
	}
	return &table.Row{}
}

func servesSame(a, b *table.Row) bool {
	return reflect.DeepEqual(a.Release, b.Release) && reflect.DeepEqual(a.Gray, b.Gray) && a.SchemaHash() == b.SchemaHash()
}

// isNew reports whether the change starts to serve a content.
func (c *comparison) isNew(p *selection) bool {
	if c.changed[p.address] == nil {
		return false
	}
	for content := range c.rowBefore(p.address).ServedContents {
		if content.Hash == p.content.Hash {
			return false
		}
	}
	return true
}

// rejectedItems is the cause of a comparison's error: the changed items that the dependant is made of.
type rejectedItems []api.Address

func (r rejectedItems) Error() string {
	return fmt.Sprintf("caused by %d of the changed items", len(r))
}

// errCheckTooLarge does not name a dependant, because all of them together are the cause.
var errCheckTooLarge = errs.New(errs.TooLarge,
	"checking the items that depend on this change takes more than the limit of %d MiB of resolved content; "+
		"change fewer items or one area at a time, or end canary releases", maxCheckBytes>>20).
	With(errs.Detail{Field: "dependants", Limit: itoa(maxCheckBytes) + " bytes"})

func (c *comparison) spend(bytes int) error {
	c.spent += bytes
	if c.spent > maxCheckBytes {
		return errCheckTooLarge
	}
	if err := c.ctx.Err(); err != nil {
		return errs.From(err)
	}
	return nil
}

func (c *comparison) check() error {
	if len(c.changedAreas) == 0 {
		return nil
	}

	for _, name := range c.dependants() {
		in, err := c.inputsOf(name)
		if err == nil {
			err = c.checkName(name, in)
		}
		if isInvalid(err) {
			return errs.From(err).Wrap(c.changedAmong(in))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isInvalid reports whether a check has rejected its input, rather than failed to run.
func isInvalid(err error) bool {
	return errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.TooLarge)
}

func (c *comparison) changedAmong(in *inputs) rejectedItems {
	all := slices.SortedFunc(maps.Keys(c.changed), comparePaths)
	return slices.DeleteFunc(all, func(a api.Address) bool { return !in.names[nameOf(a)] })
}

func (c *comparison) checkName(name itemName, in *inputs) error {
	for _, area := range in.areas(c.moved) {
		if err := c.spend(lookupCost * len(in.families)); err != nil {
			return err
		}
		canaries := in.canaries(slices.Concat(c.levelsBefore(area), c.after.levels(area)))
		audiences, err := c.audiencesOf(canaries)
		if err != nil {
			return err
		}

		for _, audience := range audiences {
			if err := c.checkValue(name, reader{area: area, canaries: audience.among(canaries)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// levelsBefore gives a new area the levels of its nearest existing ancestor, so that what it inherits counts as unchanged.
func (c *comparison) levelsBefore(area string) []string {
	for _, level := range c.after.levels(area) {
		if levels := c.before.levels(level); levels != nil {
			return levels
		}
	}
	return nil
}

func (c *comparison) audiencesOf(canaries []canary) ([]audience, error) {
	var key strings.Builder
	for _, g := range canaries {
		fmt.Fprintf(&key, "%s %d\n", g.salt, g.Revision)
	}
	if err := c.spend(key.Len()); err != nil {
		return nil, err
	}

	audiences, known := c.audiences[key.String()]
	if known {
		return audiences, nil
	}
	if err := c.spend(audiencesCost(canaries)); err != nil {
		return nil, err
	}
	audiences = audiencesOf(canaries)
	c.audiences[key.String()] = audiences
	return audiences, nil
}

// reader stands for the clients of one area that the same canary releases select.
type reader struct {
	area     string
	canaries map[*api.Gray]bool
}

// checkValue checks the value that a reader gets for a name.
func (c *comparison) checkValue(name itemName, r reader) error {
	after, err := c.judge(c.after, c.after.levels, name, r)
	if err != nil || after.condition == valid {
		return err
	}
	before, err := c.judge(c.before, c.levelsBefore, name, r)
	if err != nil {
		return err
	}

	isNew := c.isNew(&after.selection)
	isAsWritten := isNew && after.address.Area == r.area && !after.viaCanary
	hidesMore := after.hiddenSecrets > 0 && (isNew || after.hiddenSecrets > before.hiddenSecrets)
	if c.caller.unattended && hidesMore {
		return nil // only the author could check this, and has done so
	}
	if after.condition <= tolerated(before, after, isNew, isAsWritten) {
		return nil
	}
	return c.rejection(after, r, isAsWritten)
}

// condition grades a value, from best to worst.
type condition int

const (
	valid      condition = iota
	incomplete           // it does not match its schema, but a referenced item is missing
	mismatched           // it does not match its schema
	malformed            // it cannot be resolved, or is not valid for its type
)

// finding is the condition of a value, with its reason unless it is valid.
type finding struct {
	condition condition
	reason    string
}

// verdict describes the value that one reader gets for a name.
type verdict struct {
	finding
	selection
	absent        bool
	viaCanary     bool // it refers to a canary release
	hasSecret     bool
	hiddenSecrets int // references to secrets that stayed unresolved
}

// tolerated returns the worst condition that a change may leave. isNew means that the change publishes the
// dependant's own content, and isAsWritten that this is also the value that its author has aimed at.
func tolerated(before, after *verdict, isNew, isAsWritten bool) condition {
	worst := before.condition
	switch {
	case before.absent, isAsWritten:
		worst = incomplete
	case isNew:
		worst = max(worst, incomplete)
	case before.hiddenSecrets > 0 && after.hiddenSecrets == 0:
		worst = min(worst, incomplete) // it may have been invalid only because a secret was hidden
	}

	if isNew && after.hiddenSecrets > 0 {
		return max(worst, mismatched) // the hidden secret may be what the schema wants
	}
	return worst
}

// judge resolves and validates the value that a reader gets in a snapshot.
//
// Whether a change is accepted must not tell the caller about a secret. So a reference to one stays unresolved,
// unless the caller knows it or the change starts to serve it. And no secret that the caller does not know
// meets a schema that the caller could have chosen.
func (c *comparison) judge(s *snapshot, levels func(string) []string, name itemName, r reader) (*verdict, error) {
	res := c.checker.service.newResolver(c.ctx, c.view, nil /* client */)
	defer res.scratch.Release()
	res.view = s
	res.item = s.Item
	res.areaLevels = levels
	res.isSelected = func(_ *table.Row, g *api.Gray) bool { return r.canaries[g] }

	p, found := res.selectNearest(r.area, name.group, name.key)
	v := &verdict{selection: p, absent: !found, hasSecret: p.content.Secret}
	if !found || !p.content.Refs {
		return v, c.spend(lookupCost) // a content without references was validated when it was written
	}

	hasUnknownSecret := p.content.Secret && !c.caller.knows(&p)
	res.mayFollow = func(target *selection) bool {
		v.viaCanary = v.viaCanary || target.canary != ""
		v.hasSecret = v.hasSecret || target.content.Secret
		if !target.content.Secret || c.caller.knows(target) {
			return true
		}
		if c.isNew(target) {
			hasUnknownSecret = true
			return true
		}
		v.hiddenSecrets++
		return false
	}

	resolved, problems, err := res.resolve(r.area, &p)
	if errors.Is(err, errUndecryptable) {
		v.finding = finding{malformed, "a secret cannot be decrypted"}
		return v, nil
	}
	if err != nil {
		return nil, err
	}
	if err := c.spend(resolveCost + referenceCost*len(res.loadedHashes) + len(resolved)); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(problems, func(p problem) bool { return p.fatal }) {
		v.finding = finding{malformed, "its references form a cycle, nest too deep, or make it too large"}
		return v, nil
	}

	row, _ := s.Item(p.address)
	var schema jsonSchema
	if row.Schema != nil && !(hasUnknownSecret && c.caller.maySetSchema(p.address)) {
		schema, _ = table.Content(s, table.SlotKey(row.ID, table.SlotSchema))
	}
	v.finding, err = c.validate(p.content.Type, resolved, schema)
	if v.condition == mismatched && slices.ContainsFunc(problems, func(p problem) bool { return p.missing }) {
		v.condition = incomplete
	}
	return v, err
}

// validate grades a resolved content. Many readers get the same one, so it remembers the result.
func (c *comparison) validate(typ string, content []byte, schema jsonSchema) (finding, error) {
	key := hashOf(typ, content) + hashOf(api.JSON, schema)
	if f, known := c.findings[key]; known {
		return f, c.spend(len(schema))
	}

	f := finding{condition: malformed}
	err := validateContent(c.ctx, typ, content, nil /* schema */)
	if err == nil && schema != nil {
		if err := c.spend(schemaCost + len(schema)); err != nil {
			return f, err
		}
		f.condition = mismatched
		err = validateContent(c.ctx, typ, content, schema)
	}

	switch {
	case err == nil:
		f.condition = valid
	case isInvalid(err):
		f.reason = strings.TrimPrefix(errs.From(err).Message, "content: ")
	default:
		return f, err
	}
	c.findings[key] = f
	return f, nil
}

// dependantField is the field of the Detail that names a broken dependant.
const dependantField = "dependant"

// rejection returns the error for a value that the change would break. It tells only what the caller may read.
func (c *comparison) rejection(v *verdict, r reader, isAsWritten bool) error {
	const wayOut = "choose another value, or change the dependant first or in the same transaction or manifest; " +
		"inside a quoted string, ${group/key|json} escapes quotes and backslashes"

	seenAs := api.Address{Area: r.area, Group: v.address.Group, Key: v.address.Key}
	if !c.caller.mayRead(v.address) || !c.caller.mayRead(seenAs) {
		return errs.New(errs.InvalidArgument,
			"this change would make an item invalid that depends on it, and that you may not read; an administrator who validates it sees which; %s",
			wayOut).With(errs.Detail{Field: dependantField, Help: wayOut})
	}

	reason := v.reason
	if v.hasSecret {
		reason = "not valid " + v.content.Type
		if v.condition != malformed {
			reason = "does not match the item's schema"
		}
		reason += " (details are withheld because a secret is involved)"
	}
	if isAsWritten {
		return errs.New(errs.InvalidArgument, "content: %s: %s", v.address.Path(), reason).With(errs.Detail{Field: "content", Help: reason})
	}

	where := "in area " + r.area
	if v.canary != "" {
		where += ", in its canary release " + v.canary
	} else if v.viaCanary {
		where += ", for the clients of a canary release"
	}
	return errs.New(errs.InvalidArgument, "this change would make the dependant %s invalid %s: %s; %s", v.address.Path(), where, reason, wayOut).
		With(errs.Detail{Field: dependantField, Value: v.address.Path(), Help: wayOut})
}

func breaksDependant(err error) bool {
	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == dependantField })
}
