package svc

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/cmd/nekoq/internal/cli/output"
	naming "nekoq/naming/api"
	"nekoq/services/errs"
)

const overrideHelp = `

INSTANCE is an instance ID, or address:port if IDs change on each start. The override survives
restarts and re-registration, records its author, and expires after matching no instance for 7 days.`

// overrideCommand returns a command that applies change to the operator's override of an instance, which
// the API calls an edit. The other fields of the override keep their values. An override that becomes
// empty is deleted.
func (a *app) overrideCommand(use, short, long string, numArgs int, change func(e *naming.Edit, args []string) error) *cobra.Command {
	var area, reason string
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ExactArgs(numArgs), Long: long}
	addAreaFlag(cmd.Flags(), &area)
	cmd.Flags().StringVar(&reason, "reason", "", "reason for the override, shown to other operators (default: keep the present one)")
	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		current, err := getOverride(ctx, c, area, args[0], args[1])
		if err != nil {
			return err
		}
		if err := change(&current, args[2:]); err != nil {
			return err
		}
		if cmd.Flags().Changed("reason") {
			current.Reason = reason
		}
		edit := current.EditSpec

		if edit.Weight == nil && edit.Offline == nil && edit.Drain == nil && edit.Priority == nil && len(edit.Metadata) == 0 {
			req := naming.UneditRequest{Service: args[0], Area: current.Area, ID: current.ID, IfRevision: &current.Revision}
			_, err := client.Call(ctx, c, &naming.DeleteEdit, &req)
			if errs.Has(err, errs.NotFound) {
				err = nil // there was no override
			}
			return a.PrintResponse(err, naming.Edit{Service: args[0], Area: current.Area, ID: current.ID}, func(t *output.Table) {
				t.Row(args[1] + " has no overrides")
			})
		}
		stored, err := client.Call(ctx, c, &naming.SetEdit, &naming.EditRequest{
			Service: args[0], Area: current.Area, ID: current.ID, EditSpec: edit, Reason: current.Reason, IfRevision: &current.Revision,
		})
		return a.PrintResponse(err, stored, func(t *output.Table) { t.Row(stored.ID + ": " + describeOverride(&stored.EditSpec)) })
	})
	return cmd
}

// getOverride returns the current override of an instance, or an empty override if it has none. instance
// is an ID or address:port. An override by address applies to whichever instance has that address.
func getOverride(ctx context.Context, c *client.Client, area, service, instance string) (naming.Edit, error) {
	resp, err := client.Call(ctx, c, &naming.Query, &naming.QueryRequest{
		Service:    service,
		Subscriber: "nekoq-cli",
		Filter:     naming.Filter{Area: area, Disabled: true},
	})
	if err != nil {
		return naming.Edit{}, err
	}
	var otherIDs []string
	for i := range resp.Instances {
		inst := &resp.Instances[i]
		if inst.ID != instance && balance.AddressOf(inst, "") != instance {
			otherIDs = append(otherIDs, inst.ID)
			continue
		}
		if inst.Edited != nil {
			return *inst.Edited, nil
		}
		return naming.Edit{Area: resp.Area, ID: instance}, nil
	}

	hint := ""
	if near := errs.Nearest(instance, otherIDs); near != "" {
		hint = "; did you mean " + near + "?"
	}
	return naming.Edit{}, errs.New(errs.NotFound, "service %s has no instance %s in area %s%s", service, instance, resp.Area, hint).
		With(errs.Detail{Field: "INSTANCE", Value: instance})
}

// describeOverride formats the fields that an override sets.
func describeOverride(e *naming.EditSpec) string {
	var parts []string
	if e.Offline != nil && *e.Offline {
		parts = append(parts, "offline")
	}
	if e.Drain != nil && *e.Drain {
		parts = append(parts, "drained: finishes current requests and receives no new ones")
	}
	if e.Weight != nil {
		parts = append(parts, fmt.Sprintf("weight %g", *e.Weight))
	}
	if e.Priority != nil {
		parts = append(parts, fmt.Sprintf("priority %d", *e.Priority))
	}
	parts = append(parts, output.LabelPairs(e.Metadata)...)
	return strings.Join(parts, ", ")
}

func (a *app) svcOffline() *cobra.Command {
	return a.overrideCommand("offline SERVICE INSTANCE", "Take an instance offline",
		"Stop routing requests to an instance until \"nekoq svc online\"."+overrideHelp, 2,
		func(e *naming.Edit, _ []string) error { e.Offline = new(true); return nil })
}

func (a *app) svcDrain() *cobra.Command {
	return a.overrideCommand("drain SERVICE INSTANCE", "Drain an instance",
		"Let an instance finish its requests, and route no new ones to it until \"nekoq svc online\"."+overrideHelp, 2,
		func(e *naming.Edit, _ []string) error { e.Drain = new(true); return nil })
}

func (a *app) svcOnline() *cobra.Command {
	return a.overrideCommand("online SERVICE INSTANCE", "Put an offline or drained instance back into service", "", 2,
		func(e *naming.Edit, _ []string) error { e.Offline, e.Drain, e.Reason = nil, nil, ""; return nil })
}

func (a *app) svcWeight() *cobra.Command {
	return a.overrideCommand("weight SERVICE INSTANCE WEIGHT|-", "Override the weight of an instance",
		"Override the relative weight of an instance: 1 is the default, 0 receives no requests, and -\nrestores the registered weight."+
			overrideHelp, 3,
		func(e *naming.Edit, args []string) error {
			if args[0] == "-" {
				e.Weight = nil
				return nil
			}
			weight, err := strconv.ParseFloat(args[0], 64)
			if err != nil || weight < 0 || weight > naming.MaxWeight {
				return errs.Invalid("WEIGHT", args[0], fmt.Sprintf("0 to %d, or - for the registered weight", naming.MaxWeight))
			}
			e.Weight = &weight
			return nil
		})
}

func (a *app) svcDefine() *cobra.Command {
	req := naming.SetServiceRequest{}
	check, remove := "", false
	cmd := &cobra.Command{
		Use: "define SERVICE", Short: "Set the metadata, default health check and protection of a service", Args: cobra.ExactArgs(1),
		Long: `Set the metadata, default health check and protection threshold of a service. A definition is
optional. Only the given fields change. The health check applies to instances that register without
one.`,
		Example: "  nekoq svc define shop --owner 'team web' --protect 0.3 --check http=/health",
	}
	f := cmd.Flags()
	addAreaFlag(f, &req.Area)
	f.Float64Var(&req.Protect, "protect", 0,
		"healthy fraction (0 to 1) below which callers get the last good list, for up to 5 minutes; 0 disables")
	f.StringVar(&req.Balance, "balance", "", "load-balancing hint for clients: weighted, round_robin, least_busy or hash")
	f.StringVar(&check, "check", "", checkUsage+"; \"\" removes it")
	f.StringVar(&req.Owner, "owner", "", "owner of the service")
	f.StringVar(&req.Description, "description", "", "description of the service")
	f.BoolVar(&remove, "delete", false, "delete the definition, keeping the instances")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		req := req // each attempt begins with the flags
		req.Service = args[0]
		if remove {
			_, err := client.Call(ctx, c, &naming.DeleteService, &naming.DeleteServiceRequest{Service: req.Service, Area: req.Area})
			return a.PrintDeleted(req.Service, err)
		}
		current, err := getDefinition(ctx, c, req.Area, req.Service)
		if err != nil {
			return err
		}
		fromFlags := req.ServiceSpec
		req.ServiceSpec, req.IfRevision = current.ServiceSpec, &current.Revision
		for name, set := range map[string]func(){
			"protect": func() { req.Protect = fromFlags.Protect },
			"balance": func() { req.Balance = fromFlags.Balance }, "owner": func() { req.Owner = fromFlags.Owner },
			"description": func() { req.Description = fromFlags.Description },
		} {
			if f.Changed(name) {
				set()
			}
		}
		if f.Changed("check") {
			req.Check = nil
			if check != "" {
				if req.Check, err = parseCheck(check); err != nil {
					return err
				}
			}
		}

		stored, err := client.Call(ctx, c, &naming.SetService, &req)
		return a.PrintResponse(err, stored, func(t *output.Table) {
			t.Row("service", stored.Name)
			t.Row("area", stored.Area)
			t.Row("protection", stored.Protect)
			t.Row("balance", stored.Balance)
			if stored.Check != nil {
				t.Row("check", strings.TrimSuffix(stored.Check.Type+" "+stored.Check.Target, " "))
			}
			t.Row("owner", stored.Owner)
			t.Row("description", stored.Description)
			t.Row("revision", stored.Revision)
		})
	})
	return cmd
}

// getDefinition returns a service with its definition, or the zero value if it is unknown.
func getDefinition(ctx context.Context, c *client.Client, area, service string) (naming.Service, error) {
	req := naming.ListRequest{Area: cmp.Or(area, "default"), Prefix: service}
	for {
		page, err := client.Call(ctx, c, &naming.List, &req)
		if err != nil {
			return naming.Service{}, err
		}
		for i := range page.Services {
			if strings.EqualFold(page.Services[i].Name, service) {
				return page.Services[i], nil
			}
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return naming.Service{}, nil
		}
	}
}
