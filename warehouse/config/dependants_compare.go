package config

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// budget is the time that some work may still take, in estimated nanoseconds. Unlike a clock, an estimate gives
// the same result on a loaded node.
type budget int

// errOverBudget means that a value was not checked.
var errOverBudget = errors.New("config: the budget of the check is spent")

func (b *budget) spend(cost int) error {
	if cost > int(*b) {
		return errOverBudget
	}
	*b -= budget(cost)
	return nil
}

const (
	checkBudget = 1_000_000_000   // well within a client's default timeout
	retryBudget = checkBudget / 5 // short enough to fit between concurrent changes

	lookupCost       = 100
	resolveCost      = 20_000
	followCost       = 2_000
	resolvedByteCost = 4
	maskedByteCost   = 100
)

// comparison checks that no value with references is in a worse condition after a change than before it, for
// any area and any combination of canary releases.
type comparison struct {
	ctx           context.Context
	checker       *dependantsChecker
	view          *state.View
	caller        *callerAccess
	forced        bool // a broken dependant causes only a warning
	acceptsForce  bool // the request has the option force
	before, after *snapshot

	changed        map[api.Address]*table.Row // the items that serve something else, or have another schema
	moved          []string
	addedOrRemoved map[string]bool       // the areas that are created or deleted
	changedAreas   map[string]bool       // those, the moved ones, and those with a changed item
	unstoredAreas  map[itemName][]string // of the items that only the snapshots have

	families  map[itemName]*family
	audiences map[string][]audience // by the canaries that they divide

	budget    *budget
	unchecked map[itemName]bool // for lack of budget
	warnings  []string
	warned    map[api.Address]bool
}

func (d *dependantsChecker) newComparison(ctx context.Context, v *state.View, req *change, before, after *snapshot) *comparison {
	c := &comparison{
		ctx: ctx, checker: d, view: v, before: before, after: after,
		caller:         newCallerAccess(ctx, d.service.auth, req),
		forced:         isForced(ctx),
		acceptsForce:   acceptsForce(ctx),
		changed:        map[api.Address]*table.Row{},
		addedOrRemoved: map[string]bool{},
		changedAreas:   map[string]bool{},
		unstoredAreas:  map[itemName][]string{},
		families:       map[itemName]*family{},
		audiences:      map[string][]audience{},
		budget:         &req.budget,
		unchecked:      map[itemName]bool{},
		warned:         map[api.Address]bool{},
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
		old, now := before.levels(area), after.levels(area)
		if slices.Equal(old, now) {
			continue
		}
		c.changedAreas[area] = true
		if old == nil || now == nil {
			c.addedOrRemoved[area] = true
		} else {
			c.moved = append(c.moved, area)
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
		if *content == p.content {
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

func (c *comparison) spend(cost int) error {
	if err := c.ctx.Err(); err != nil {
		return errs.From(err)
	}
	return c.budget.spend(cost)
}

// pendingCheck is a dependant with some of the areas in which it must be checked.
type pendingCheck struct {
	name   itemName
	inputs *inputs
	areas  []string
}

// check looks at every dependant in the areas of the change before it looks at those below, since the budget may end.
func (c *comparison) check() error {
	if len(c.changedAreas) == 0 {
		return nil
	}

	var later []pendingCheck
	for _, name := range c.dependants() {
		in, err := c.inputsOf(name)
		if errors.Is(err, errOverBudget) {
			c.unchecked[name] = true
			continue
		}
		if err != nil {
			return err
		}

		var first, others []string
		for _, area := range in.areas(c.moved) {
			if c.changedAreas[area] {
				first = append(first, area)
			} else {
				others = append(others, area)
			}
		}
		if err := c.checkPending(pendingCheck{name, in, first}); err != nil {
			return err
		}
		later = append(later, pendingCheck{name, in, others})
	}

	for _, pending := range later {
		if err := c.checkPending(pending); err != nil {
			return err
		}
	}
	c.warnOfUnchecked()
	c.warnOfFilters()
	return nil
}

func (c *comparison) checkPending(p pendingCheck) error {
	err := c.checkName(p.name, p.inputs, p.areas)
	if errors.Is(err, errOverBudget) {
		c.unchecked[p.name] = true
		return nil
	}
	if isInvalid(err) {
		return errs.From(err).Wrap(c.changedAmong(p.inputs))
	}
	return err
}

func (c *comparison) changedAmong(in *inputs) rejectedItems {
	all := slices.SortedFunc(maps.Keys(c.changed), comparePaths)
	return slices.DeleteFunc(all, func(a api.Address) bool { return !in.names[nameOf(a)] })
}

func (c *comparison) checkName(name itemName, in *inputs, areas []string) error {
	for _, area := range areas {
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
	after, err := c.judge(c.after, c.after.levels, name, r, c.budget)
	if err != nil || (after.condition == valid && len(after.missing) == 0) {
		return err
	}

	// What has been found must be decided, even beyond the budget.
	spare := budget(math.MaxInt)
	before, err := c.judge(c.before, c.levelsBeforeFor(r), name, r, &spare)
	*c.budget -= math.MaxInt - spare
	if err != nil {
		return err
	}

	isNew := c.isNew(&after.selection)
	isAsWritten := isNew && after.address.Area == r.area && after.viaCanary == nil
	if after.condition <= tolerated(before, isNew, isAsWritten) {
		if !isNew && !before.absent {
			c.warnOfMissing(before, after, r)
		}
		c.warnOfStandIn(after, r)
		return nil
	}
	if c.forced {
		c.warnOf(after.address, "this change makes "+c.describeBreak(after, r))
		return nil
	}
	return c.rejection(after, r, isAsWritten)
}

// levelsBeforeFor applies levelsBefore only to the reader's own area. A reference to a new area was unresolved.
func (c *comparison) levelsBeforeFor(r reader) func(string) []string {
	return func(area string) []string {
		if area == r.area {
			return c.levelsBefore(area)
		}
		return c.before.levels(area)
	}
}

// verdict describes the value that one reader gets for a name.
type verdict struct {
	finding
	selection
	absent     bool
	unresolved bool       // the finding is about its references, and quotes nothing
	viaCanary  *selection // a canary release that it refers to; the changed one, if any
	viaNew     bool       // it refers to a content that the change starts to serve
	hasSecret  bool
	isMasked   bool     // the finding is about the stand-in of a secret
	missing    []string // its references to items that do not exist

	unescaped func() (api.Reference, bool) // see resolver.unescapedReference
}

// tolerated returns the worst condition that a change may leave. isNew means that the change publishes the
// dependant's own content, and isAsWritten that this is also the value that its author has aimed at.
func tolerated(before *verdict, isNew, isAsWritten bool) condition {
	switch {
	case before.absent, isAsWritten:
		return incomplete
	case isNew:
		return max(before.condition, incomplete)
	}
	return before.condition
}

// resolverOf returns a resolver for what a reader gets in a snapshot. It masks the secrets that the caller does not know.
func (c *comparison) resolverOf(s *snapshot, levels func(string) []string, r reader) *resolver {
	res := c.checker.service.newResolver(c.ctx, c.view, nil /* client */)
	res.view = s
	res.item = s.Item
	res.areaLevels = levels
	res.isSelected = func(_ *table.Row, g *api.Gray) bool { return r.canaries[g] }
	res.isMasked = func(target *selection) bool {
		return target.content.Secret && !res.measureOnly && !c.caller.knows(target)
	}
	return res
}

// judge resolves and validates the value that a reader gets in a snapshot.
func (c *comparison) judge(s *snapshot, levels func(string) []string, name itemName, r reader, b *budget) (*verdict, error) {
	res := c.resolverOf(s, levels, r)
	defer res.scratch.Release()

	p, found := res.selectNearest(r.area, name.group, name.key)
	v := &verdict{selection: p, absent: !found, hasSecret: p.content.Secret}
	if !found || !p.content.Refs {
		return v, b.spend(lookupCost) // a content without references was validated when it was written
	}
	if err := b.spend(resolveCost); err != nil {
		return nil, err
	}

	maskedBytes := 0
	res.measureOnly = p.content.Type == api.Text && res.schemaOf(p.address) == nil // any text is valid
	res.mayFollow = func(target *selection) bool {
		c.noteInput(v, target)
		if res.isMasked(target) {
			maskedBytes += max(target.content.Size, 1)
		}
		return true
	}
	resolved, problems, err := res.resolve(r.area, &p)
	if errors.Is(err, errUndecryptable) {
		v.setUnresolved("a secret cannot be decrypted")
		return v, nil
	}
	if err != nil {
		return nil, err
	}
	*b -= budget(followCost*len(res.loadedHashes) + resolvedByteCost*len(resolved) + maskedByteCost*maskedBytes + res.size/8)

	v.isMasked = maskedBytes > 0
	v.noteProblems(problems)
	if v.unresolved || res.measureOnly {
		return v, nil
	}

	value := &resolvedValue{typ: p.content.Type, content: resolved, schema: c.schemaFor(res, &p)}
	if value.schema != nil && v.isMasked {
		other := c.resolverOf(s, levels, r)
		defer other.scratch.Release()
		other.masker.isVariant = true
		if value.variant, _, err = other.resolve(r.area, &p); err != nil {
			return nil, err
		}
	}

	v.finding, err = c.checker.findings.grade(c.ctx, value, func(cost int) error {
		if c.isNew(&p) && p.address.Area == r.area { // in a transaction, this is its only validation
			*b -= budget(cost)
			return nil
		}
		return b.spend(cost)
	})
	if v.condition == mismatched && len(v.missing) > 0 {
		v.condition = incomplete
	}
	v.unescaped = func() (api.Reference, bool) { return c.resolverOf(s, levels, r).unescapedReference(r.area, &p) }
	return v, err
}

// schemaFor returns the schema of a dependant, unless it is a secret that the caller could probe with a schema.
func (c *comparison) schemaFor(res *resolver, p *selection) jsonSchema {
	if p.content.Secret && !c.caller.knows(p) && c.caller.maySetSchema(p.address) {
		return nil
	}
	return res.schemaOf(p.address)
}

// noteInput records that a value is made of target.
func (c *comparison) noteInput(v *verdict, target *selection) {
	isNew := c.isNew(target)
	v.viaNew = v.viaNew || isNew
	v.hasSecret = v.hasSecret || target.content.Secret
	if target.canary != "" && (v.viaCanary == nil || isNew) {
		v.viaCanary = target
	}
}

func (v *verdict) noteProblems(problems []problem) {
	for _, p := range problems {
		if p.fatal != "" {
			v.setUnresolved(p.fatal)
		}
		if p.missing != "" {
			v.missing = append(v.missing, p.missing)
		}
	}
}

func (v *verdict) setUnresolved(reason string) {
	v.finding = finding{condition: malformed, reason: reason}
	v.unresolved = true
}
