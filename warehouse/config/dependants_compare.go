package config

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// comparison checks that no value with references is in a worse condition after a change than before it. It looks
// at the released value of each area, and at the value for the clients of each canary release alone.
type comparison struct {
	ctx           context.Context
	checker       *dependantsChecker
	view          *state.View
	caller        *callerAccess
	forced        bool // a broken dependant causes only a warning
	acceptsForce  bool // the request has the option force
	onlyLists     bool // a reference that resolves nowhere, or whose value is cut, causes only a warning
	before, after *snapshot

	changed        map[api.Address]*table.Row // the items that serve something else, or have another schema
	moved          []string
	addedOrRemoved map[string]bool       // the areas that are created or deleted
	changedAreas   map[string]bool       // those, the moved ones, and those with a changed item
	unstoredAreas  map[itemName][]string // of the items that only the snapshots have

	families     map[itemName]*family
	groups       map[string]bool          // see groupExists
	brokenBefore map[brokenReference]bool // see wasBroken

	warnings []string
	warned   map[warningKey]bool
}

func (d *dependantsChecker) newComparison(ctx context.Context, v *state.View, req *change, before, after *snapshot) *comparison {
	c := &comparison{
		ctx: ctx, checker: d, view: v, before: before, after: after,
		caller:         newCallerAccess(ctx, d.service.auth, req),
		forced:         isForced(ctx),
		acceptsForce:   acceptsForce(ctx),
		onlyLists:      req.isImport(),
		changed:        map[api.Address]*table.Row{},
		addedOrRemoved: map[string]bool{},
		changedAreas:   map[string]bool{},
		unstoredAreas:  map[itemName][]string{},
		families:       map[itemName]*family{},
		groups:         map[string]bool{},
		brokenBefore:   map[brokenReference]bool{},
		warned:         map[warningKey]bool{},
	}

	for a, row := range after.Rows {
		c.groups[a.Group] = true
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

// errTimeIsUp ends a check that has reached its deadline.
var errTimeIsUp = errors.New("config: the time for the check is up")

// check returns the rejection of the change, if any, and collects its warnings.
func (c *comparison) check(deadline time.Time) error {
	if len(c.changedAreas) == 0 {
		return nil
	}

	err := c.checkDependants(deadline)
	if errors.Is(err, errTimeIsUp) {
		c.warnOfTimeLimit()
		err = c.checkOwnContents()
	}
	if err != nil {
		return err
	}
	c.warnOfFilters()
	return nil
}

// checkDependants looks at every dependant in the areas of the change before it looks at other areas, since the
// time may not suffice for all.
func (c *comparison) checkDependants(deadline time.Time) error {
	dependants := c.dependants()
	for _, inChangedArea := range []bool{true, false} {
		for _, name := range dependants {
			if err := c.checkTime(deadline); err != nil {
				return err
			}

			in := c.inputsOf(name)
			areas := slices.DeleteFunc(in.areas(c.moved), func(area string) bool { return c.changedAreas[area] != inChangedArea })
			err := c.checkName(name, in, areas, deadline)
			if err == nil && inChangedArea {
				err = c.checkReferencesOfName(name)
			}
			if isInvalid(err) {
				return errs.From(err).Wrap(c.changedAmong(in))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// checkOwnContents checks the releases that the change itself publishes. In a transaction, nothing else validates them.
func (c *comparison) checkOwnContents() error {
	for _, a := range slices.SortedFunc(maps.Keys(c.changed), comparePaths) {
		err := c.checkValue(nameOf(a), reader{area: a.Area})
		if err == nil {
			err = c.checkReferencesOf(c.changed[a])
		}
		if isInvalid(err) {
			return errs.From(err).Wrap(rejectedItems{a})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) checkTime(deadline time.Time) error {
	if err := c.ctx.Err(); err != nil {
		return errs.From(err)
	}
	if c.checker.service.clock.Now().After(deadline) {
		return errTimeIsUp
	}
	return nil
}

func (c *comparison) changedAmong(in *inputs) rejectedItems {
	all := slices.SortedFunc(maps.Keys(c.changed), comparePaths)
	return slices.DeleteFunc(all, func(a api.Address) bool { return !in.names[nameOf(a)] })
}

func (c *comparison) checkName(name itemName, in *inputs, areas []string, deadline time.Time) error {
	for _, area := range areas {
		for _, audience := range in.audiences(slices.Concat(c.levelsBefore(area), c.after.levels(area))) {
			if err := c.checkTime(deadline); err != nil {
				return err
			}
			if err := c.checkValue(name, reader{area: area, audience: audience}); err != nil {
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

// reader stands for the clients that get the same values.
type reader struct {
	area     string
	audience audience
}

// checkValue checks the value that a reader gets for a name.
func (c *comparison) checkValue(name itemName, r reader) error {
	after, err := c.judge(c.after, c.after.levels, name, r)
	if err != nil {
		return err
	}
	if after.lacksSecret {
		c.warnOfSkipped(after, r)
		if !c.bringsSyntaxError(after, r) {
			after.finding = finding{}
		}
	}
	if after.condition == valid && len(after.missing)+len(after.cuts) == 0 {
		return nil
	}

	before, err := c.judge(c.before, c.levelsBeforeFor(r), name, r)
	if err != nil {
		return err
	}

	isNew := c.isNew(&after.selection)
	isAsWritten := c.isAsWritten(after, r)
	if after.condition <= tolerated(before, isNew, isAsWritten) {
		if !isNew && !before.absent {
			c.warnOfMissing(before, after, r)
		}
		if before.lacksSecret && after.condition != valid { // with its secret, it may have been valid
			c.warnOfSkipped(after, r)
		}
		return c.checkCuts(before, after, r)
	}

	// No client loses a value if both the area and the dependant are new, as when an export is applied to an empty cluster.
	hasNoClients := c.addedOrRemoved[r.area] && before.absent && !isAsWritten
	if c.forced || hasNoClients {
		c.warnOf(after.address, brokenWarning, "this change makes "+c.describeBreak(after, r))
		return nil
	}
	return c.rejection(after, r, isAsWritten)
}

// isAsWritten reports whether the change publishes a value's own content, and its author has aimed at this reader.
func (c *comparison) isAsWritten(v *verdict, r reader) bool {
	return c.isNew(&v.selection) && v.address.Area == r.area && v.viaCanary == nil
}

// bringsSyntaxError reports whether a value cannot be parsed, and the change itself supplies its content. A publish rejects
// such a content even if it refers to a secret that the caller may not read, and so must a transaction.
func (c *comparison) bringsSyntaxError(v *verdict, r reader) bool {
	return v.condition == malformed && c.isAsWritten(v, r) && c.caller.supplied[v.content.Hash]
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
	absent      bool
	unresolved  bool       // the finding is about its references, and quotes nothing
	viaCanary   *selection // a canary release that it refers to; the changed one, if any
	viaNew      bool       // it refers to a content that the change starts to serve
	hasSecret   bool
	lacksSecret bool     // it has a secret that the caller does not know, whose reference was left in the text
	missing     []string // its references to items that do not exist
	cuts        []cutValue

	unescaped func() (api.Reference, bool) // see resolver.unescapedReference
}

// tolerated returns the worst condition that a change may leave. isNew means that the change publishes the
// dependant's own content.
func tolerated(before *verdict, isNew, isAsWritten bool) condition {
	switch {
	case before.absent, isAsWritten:
		return incomplete
	case isNew:
		return max(before.condition, incomplete)
	}
	return before.condition
}

// resolverOf returns a resolver for what a reader gets in a snapshot.
func (c *comparison) resolverOf(s *snapshot, levels func(string) []string, r reader) *resolver {
	res := c.checker.service.newResolver(c.ctx, c.view, nil /* client */)
	res.view = s
	res.item = s.Item
	res.areaLevels = levels
	res.isSelected = func(row *table.Row, g *api.Gray) bool { return r.audience != "" && r.audience == audienceOf(row, g) }
	res.mayFollow = c.caller.knows
	return res
}

// judge resolves and validates the value that a reader gets in a snapshot.
func (c *comparison) judge(s *snapshot, levels func(string) []string, name itemName, r reader) (*verdict, error) {
	res := c.resolverOf(s, levels, r)
	defer res.scratch.Release()

	p, found := res.selectNearest(r.area, name.group, name.key)
	v := &verdict{selection: p, absent: !found, hasSecret: p.content.Secret}
	if !found || !p.content.Refs {
		return v, nil // a content without references was validated when it was written
	}
	if !c.caller.knows(&p) {
		v.lacksSecret = true
		return v, nil
	}

	schema := res.schemaOf(p.address)
	res.measureOnly = p.content.Type == api.Text && schema == nil // any text is valid
	res.findCuts = true
	res.mayFollow = func(target *selection) bool {
		c.noteInput(v, target)
		return c.caller.knows(target)
	}
	content, problems, err := res.resolve(r.area, &p)
	if errors.Is(err, errUndecryptable) {
		v.setUnresolved("a secret cannot be decrypted")
		return v, nil
	}
	if err != nil {
		return nil, err
	}

	v.noteProblems(problems)
	v.cuts = res.cuts
	if v.unresolved || res.measureOnly {
		return v, nil
	}

	v.finding, err = c.checker.findings.grade(c.ctx, &resolvedValue{typ: p.content.Type, content: content, schema: schema})
	if v.condition == mismatched && len(v.missing) > 0 {
		v.condition = incomplete
	}
	v.unescaped = func() (api.Reference, bool) { return c.resolverOf(s, levels, r).unescapedReference(r.area, &p) }
	return v, err
}

// noteInput records that a value is made of target.
func (c *comparison) noteInput(v *verdict, target *selection) {
	isNew := c.isNew(target)
	v.viaNew = v.viaNew || isNew
	v.hasSecret = v.hasSecret || target.content.Secret
	v.lacksSecret = v.lacksSecret || !c.caller.knows(target)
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
