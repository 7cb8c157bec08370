package auth

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/clusterversion"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/errs"
	"nekoq/services/operation"
	areas "nekoq/warehouse/areas/api"
)

// appRoleMark is the description by which "nekoq auth app" recognises the roles that it may replace.
// It is stored, so it must not change.
const appRoleMark = "Managed by nekoq auth app"

const appHelp = `Create a role and a service account for one application. The application NAME may:

  - use the keys NAME/*, the locks and elections NAME and NAME/*, leases and transactions
  - create and use the ID generators NAME and NAME.*
  - read the configuration group NAME, with its secrets
  - register the service NAME, and send its traces and logs
  - work on the job queues NAME and NAME.*, and on all jobs in the area NAME.jobs

Flags add what it shares with others. When you run the command again, a flag replaces its earlier
value, and the others are kept. To remove one, pass it empty or false, such as --publish "". A
--rule that another flag can express counts as that flag, and write on a queue counts as --enqueue
or --consume. The command changes no existing service account, and no role that was set in another
way.`

func (a *app) authApp() *cobra.Command {
	cmd := &cobra.Command{
		Use: "app NAME", Short: "Create a role and a service account for one application", Long: appHelp, Args: cobra.ExactArgs(1),
		Example: `  nekoq auth app shop --publish orders --consume payments --call stock
  nekoq auth app mailer --subscribe orders --consume mail --declare --dry-run`,
	}
	var n appNeeds
	f := cmd.Flags()
	f.StringSliceVar(&n.publish, "publish", nil, "allow publishing to these `TOPICS`")
	f.StringSliceVar(&n.subscribe, "subscribe", nil, "allow reading these `TOPICS`: as event logs, over NATS or MQTT, or to bind a queue")
	f.StringSliceVar(&n.consume, "consume", nil, "allow consuming from these `QUEUES`, and replying to requests")
	f.BoolVar(&n.declare, "declare", false, "allow declaring, changing and binding the named topics and queues and its own temporary queues, and all writes to those queues, as AMQP clients need")
	f.StringSliceVar(&n.enqueue, "enqueue", nil, "allow publishing straight to these `QUEUES`, as AMQP's default exchange does")
	f.StringVar(&n.celery, "celery", "", "allow Celery's tasks, results, remote control and events under this `NAME`")
	f.Lookup("celery").NoOptDefVal = "celery"
	f.StringSliceVar(&n.call, "call", nil, "allow looking up these `SERVICES`")
	f.StringSliceVar(&n.groups, "config-group", nil, "allow reading these configuration `GROUPS` too, with their secrets")
	f.StringSliceVar(&n.work, "work", nil, "allow working on the jobs of these worker `QUEUES` too")
	f.StringVar(&n.area, "area", areas.Root, "limit configuration, services and worker queues to this `AREA` and those below it")
	f.StringVar(&n.jobArea, "job-area", "", "allow working on all jobs in this `AREA` and below (default: NAME.jobs, or AREA.NAME.jobs with --area)")
	f.BoolVar(&n.jobs, "manage-jobs", false, "allow defining and starting jobs in the job area")
	f.StringArrayVar(&n.extra, "rule", nil, "additional permission rule (repeatable)")
	dryRun := f.Bool("dry-run", false, "show the changes without applying them")
	force := f.Bool("force", false, "replace a role of this name that was set in another way")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		n.name = args[0]
		n.extra = syntax.OrNone(n.extra)
		if err := n.validate(); err != nil {
			return err
		}

		plan := appPlan{Name: n.name, DryRun: *dryRun}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			old, err := plan.findRole(ctx, c, *force)
			if err != nil {
				return err
			}
			if old != nil && old.Description == appRoleMark {
				n.keep(f, needsOf(n.name, ownRules(old)))
			}
			if err := plan.planRole(n, old); err != nil {
				return err
			}

			if err := plan.findAccount(ctx, c); err != nil {
				return err
			}
			if err := plan.apply(ctx, c); err != nil {
				return err
			}

			a.warnOfRules(ctx, c, n.extra)
			return a.printAppPlan(&plan)
		})
	}
	return cmd
}

// What happens to the role or the service account of an application.
const (
	created   = "created"
	updated   = "updated"
	unchanged = "unchanged"
)

// appPlan holds the changes of "nekoq auth app", and is its output.
type appPlan struct {
	Name    string   `json:"name"`
	Role    string   `json:"role"`
	Account string   `json:"account"`
	Rules   []string `json:"rules"`
	Added   []string `json:"added,omitempty"` // to an existing role
	Removed []string `json:"removed,omitempty"`
	DryRun  bool     `json:"dry_run,omitempty"`

	accountRoles []string
	setRole      api.SetRoleRequest // with the condition that the role is as the plan found it
}

// findRole returns the role that the plan replaces, or nil if there is none.
func (p *appPlan) findRole(ctx context.Context, c *client.Client, force bool) (*api.Role, error) {
	all, err := client.Call(ctx, c, &api.ListRoles, &operation.Empty{})
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(all.Roles, func(r api.Role) bool { return r.Name == p.Name })
	if i < 0 && all.Filtered && !force {
		return nil, errs.New(errs.Forbidden, "cannot tell whether the role %q exists without read on auth/roles/*; --force sets it anyway", p.Name)
	}
	if i < 0 {
		p.setRole.New = !all.Filtered
		return nil, nil
	}

	old := &all.Roles[i]
	p.setRole.IfRules = &old.Rules
	if old.BuiltIn {
		return nil, errs.New(errs.Conflict, "the role %q is built in; choose another name", p.Name)
	}
	if old.Description != appRoleMark && !force {
		return nil, errs.New(errs.Conflict, "the role %q was not set by this command; choose another name, or replace it with --force", p.Name)
	}
	return old, nil
}

// planRole sets the rules that meet the needs, and compares them with those of the old role, which may be nil.
func (p *appPlan) planRole(n appNeeds, old *api.Role) (err error) {
	if p.Rules, err = n.rules(); err != nil {
		return err
	}
	if old == nil {
		p.Role = created
		return nil
	}

	p.Role, p.Added, p.Removed = updated, without(p.Rules, old.Rules), without(old.Rules, p.Rules)
	if len(p.Added)+len(p.Removed) == 0 && old.Description == appRoleMark {
		p.Role = unchanged
	}
	return nil
}

func without(rules, others []string) []string {
	return slices.DeleteFunc(slices.Clone(rules), func(rule string) bool { return slices.Contains(others, rule) })
}

// findAccount plans no change to an existing account: with self-registration, anyone may hold its keys.
func (p *appPlan) findAccount(ctx context.Context, c *client.Client) error {
	all, err := client.Call(ctx, c, &api.ListAccounts, &operation.Empty{})
	if err != nil {
		return err
	}

	p.Account, p.accountRoles = created, []string{p.Name}
	if i := slices.IndexFunc(all.Accounts, func(a api.Account) bool { return a.Service == p.Name }); i >= 0 {
		p.Account, p.accountRoles = unchanged, all.Accounts[i].Roles
	}
	return nil
}

func (p *appPlan) apply(ctx context.Context, c *client.Client) error {
	if p.DryRun {
		return nil
	}

	if p.Role != unchanged {
		p.setRole.Role, p.setRole.Rules, p.setRole.Description = p.Name, p.Rules, appRoleMark
		role, err := client.Call(ctx, c, &api.SetRole, &p.setRole)
		if p.needsNewerCluster(err) {
			return errs.New(errs.VersionTooOld, "the actions publish and consume, which --enqueue and --consume grant, need cluster version %d; "+
				"finish the upgrade first, or run this command with the CLI of the older release; nothing was changed", clusterversion.QueueActions)
		}
		if err != nil {
			return err
		}
		if kept := without(role.Rules, p.Rules); len(kept) > 0 {
			return errs.New(errs.Conflict, "the role %q has its new rules, but keeps %q from the etcd API; "+
				"run etcdctl role revoke-permission, and then this command again", p.Name, kept)
		}
	}

	if p.Account == unchanged {
		return nil
	}
	_, err := client.Call(ctx, c, &api.SetAccount, &api.SetAccountRequest{Service: p.Name, Roles: &p.accountRoles, New: true})
	return err
}

// needsNewerCluster reports whether the role was rejected for the actions publish and consume.
// A node of an older release takes them for a syntax error.
func (p *appPlan) needsNewerCluster(err error) bool {
	rules, _ := policy.ParseAll("rules", p.Rules) // appNeeds.rules has made or validated them
	first := slices.IndexFunc(rules, func(r policy.Rule) bool { return r.NamesQueueAction })
	if err == nil || first < 0 {
		return false
	}

	isAboutRule := func(d errs.Detail) bool { return d.Field == fmt.Sprintf("rules[%d]", first) }
	return errs.Has(err, errs.VersionTooOld) || slices.ContainsFunc(errs.From(err).Details, isAboutRule)
}

// warnOfRules is silent if the server cannot explain rules.
func (a *app) warnOfRules(ctx context.Context, c *client.Client, rules []string) {
	if explained, err := client.Call(ctx, c, &api.ExplainRules, &api.ExplainRequest{Rules: rules}); err == nil {
		for _, rule := range explained.Rules {
			a.warn(rule.Warning)
		}
	}
}

func (a *app) printAppPlan(p *appPlan) error {
	err := a.Print(p, func(t *output.Table) {
		t.Row("role " + p.Name + ": " + p.Role)
		for _, rule := range without(p.Rules, p.Added) {
			t.Row("  " + rule)
		}
		for _, rule := range p.Added {
			t.Row("+ " + rule)
		}
		for _, rule := range p.Removed {
			t.Row("- " + rule)
		}
		t.Row("service account " + p.Name + ": " + p.Account)
	})

	if !slices.Contains(p.accountRoles, p.Name) {
		a.Notef("the existing service account lacks this role; add it with: nekoq auth service set %s --role %q",
			p.Name, strings.Join(append(p.accountRoles, p.Name), ","))
	}
	if p.DryRun {
		a.Notef("dry run: nothing was changed")
	} else {
		a.Notef("get a credential with: nekoq auth service key create %s", p.Name)
	}
	return err
}
