package auth

import (
	"cmp"
	"slices"

	"nekoq/internal/lazyregexp"
	"nekoq/services/access/policy"
	"nekoq/services/errs"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

var (
	// An application's name has neither of the separators that end its prefixes, so no two applications
	// overlap. It is in lower case because service names are case-insensitive.
	appName = lazyregexp.New(`^[a-z0-9][a-z0-9_-]{0,62}$`)

	// literalName matches names that mean only themselves in a rule, where * and .. are patterns.
	literalName = lazyregexp.New(`^[\pL\pN_:@$-]+(\.[\pL\pN_:@$-]+)*$`)
)

// appNeeds describes what an application uses.
type appNeeds struct {
	name, area, jobArea, celery                              string
	publish, subscribe, enqueue, consume, call, groups, work []string
	declare, jobs                                            bool
	extra                                                    []string // rules

	// Queues like those of enqueue and consume, on which the stored role has write. The command granted that
	// before cluster version 7, and the application may rely on it until the flag is given again.
	enqueueWithWrite, consumeWithWrite []string
}

// rules validates the needs and returns the rules that meet them.
func (n appNeeds) rules() ([]string, error) {
	if err := n.validate(); err != nil {
		return nil, err
	}
	if c := n.celery; c != "" {
		n.publish = slices.Concat(n.publish, []string{c, c + ".pidbox", "reply." + c + ".pidbox", c + "ev"})
		n.consume = slices.Concat(n.consume, []string{c})
		n.declare = true
	}
	if n.declare { // an AMQP client also purges its queues, and declares them as auto-delete
		n.enqueueWithWrite = slices.Concat(n.enqueueWithWrite, n.enqueue)
		n.consumeWithWrite = slices.Concat(n.consumeWithWrite, n.consume)
		n.enqueue, n.consume = nil, nil
	}
	if n.declare && !n.hasMessaging() {
		return nil, errs.New(errs.InvalidArgument, "--declare needs --publish, --subscribe, --enqueue or --consume")
	}

	extra, err := policy.ParseAll("--rule", n.extra)
	if err != nil {
		return nil, err
	}

	var r ruleList
	r.allow("read,write key/", n.name+"/*")
	r.allow("read,write lock/", n.name, n.name+"/*")
	r.allow("read,write election/", n.name, n.name+"/*")
	r.add("allow read,write lease")
	r.allow("* id/", n.name, n.name+".*")
	r.allow("write telemetry/", n.name)
	r.add("allow write system/transactions") // each step needs its own permission too

	for _, group := range append([]string{n.name}, n.groups...) {
		r.allow("read config/", n.area+"/"+group+"/*")
		r.allow("read secret/", n.area+"/"+group+"/*")
	}
	r.allow("read,write service/"+n.area+"/", n.name)
	r.allow("read service/"+n.area+"/", n.call...)

	r.allow("write worker/"+n.area+"/", append([]string{n.name, n.name + ".*"}, n.work...)...)
	r.allow("write worker/", n.areaOfJobs())
	if n.jobs {
		r.allow("read,write job/", n.areaOfJobs()+"/*")
	}

	n.addMessaging(&r)
	for _, rule := range extra {
		r.add(rule.Text)
	}
	return r, nil
}

func (n *appNeeds) hasMessaging() bool {
	return len(slices.Concat(n.publish, n.subscribe, n.enqueue, n.consume, n.enqueueWithWrite, n.consumeWithWrite)) > 0
}

func (n *appNeeds) addMessaging(r *ruleList) {
	r.allow("write topic/", n.publish...)
	r.allow("read topic/", n.subscribe...)
	r.allow("publish queue/", n.enqueue...)
	r.allow("write queue/", n.enqueueWithWrite...)
	r.allow("read,consume queue/", n.consume...)
	r.allow("read,write queue/", n.consumeWithWrite...)
	if len(n.consume)+len(n.consumeWithWrite) > 0 {
		r.add("allow write reply")
	}

	if n.declare {
		r.allow("read,admin topic/", slices.Concat(n.publish, n.subscribe)...) // binding needs read
		r.allow("admin queue/", slices.Concat(n.enqueueWithWrite, n.consumeWithWrite)...)
		r.add("allow * queue/amq.gen-*") // each belongs to the user who declared it
		r.add("allow admin reply")
	}
}

// areaOfJobs defaults to an area of the application's own, because its rules cover all jobs there.
func (n *appNeeds) areaOfJobs() string {
	own := n.name + ".jobs"
	if n.area != areas.Root {
		own = n.area + "." + own
	}
	return cmp.Or(n.jobArea, own)
}

func (n *appNeeds) validate() error {
	switch {
	case !appName().MatchString(n.name):
		return errs.Invalid("NAME", n.name, "1 to 63 lower-case letters, digits, _ or -, starting with a letter or digit")
	case n.name == "nekoq" || n.name == config.GlobalGroup:
		return errs.Invalid("NAME", n.name, "a name other than nekoq (the service of the nodes) and global (the shared configuration)")
	case n.celery != "" && !appName().MatchString(n.celery):
		return errs.Invalid("--celery", n.celery, "1 to 63 lower-case letters, digits, _ or -, starting with a letter or digit")
	}

	if err := areas.CheckName("--area", n.area); err != nil {
		return err
	}
	if err := areas.CheckName("--job-area", n.areaOfJobs()); err != nil {
		return err
	}

	literals := []struct {
		flag  string
		names []string
	}{
		{"--publish", n.publish},
		{"--subscribe", n.subscribe},
		{"--consume", slices.Concat(n.consume, n.consumeWithWrite)},
		{"--enqueue", slices.Concat(n.enqueue, n.enqueueWithWrite)},
		{"--call", n.call},
		{"--config-group", n.groups},
		{"--work", n.work},
	}
	for _, literal := range literals {
		if err := checkLiteral(literal.flag, literal.names); err != nil {
			return err
		}
	}
	return nil
}

func checkLiteral(flag string, names []string) error {
	for _, name := range names {
		if len(name) > 255 || !literalName().MatchString(name) {
			return errs.Invalid(flag, name, "1 to 255 bytes of letters, digits, _ - : @ $ and single dots; use --rule for patterns and other names")
		}
	}
	return nil
}

// ruleList is a list of rules without duplicates.
type ruleList []string

func (r *ruleList) add(rule string) {
	if !slices.Contains(*r, rule) {
		*r = append(*r, rule)
	}
}

// allow adds a rule for each name, which completes a permission such as "read topic/".
func (r *ruleList) allow(permission string, names ...string) {
	for _, name := range names {
		r.add("allow " + permission + name)
	}
}
