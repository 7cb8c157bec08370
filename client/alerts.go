package client

import (
	"context"

	"nekoq/services/alerts/api"
	"nekoq/services/operation"
)

// The types of alerts.
type (
	Alert        = api.Alert
	AlertRule    = api.Rule
	AlertSilence = api.Silence
)

// Alerts manages alert rules, which notify a webhook, a topic or mailboxes when a condition begins and ends.
type Alerts struct{ c *Client }

// Alerts returns the API of alerts.
func (c *Client) Alerts() Alerts { return Alerts{c} }

// SetRule creates or replaces the rule with this name, and returns it with its defaults.
func (a Alerts) SetRule(ctx context.Context, name string, rule AlertRule) (AlertRule, error) {
	rule.Name = name
	return value(Call(ctx, a.c, &api.SetRule, &rule))
}

// Rule returns a rule, with its secrets hidden.
func (a Alerts) Rule(ctx context.Context, name string) (AlertRule, error) {
	return value(Call(ctx, a.c, &api.GetRule, &api.Ref{Name: name}))
}

// Rules returns all rules, by name.
func (a Alerts) Rules(ctx context.Context) ([]AlertRule, error) {
	list, err := value(Call(ctx, a.c, &api.ListRules, &operation.Empty{}))
	return list.Rules, err
}

// DeleteRule deletes a rule and resolves its alerts.
func (a Alerts) DeleteRule(ctx context.Context, name string) error {
	_, err := Call(ctx, a.c, &api.DeleteRule, &api.Ref{Name: name})
	return err
}

// TestRule sends a test notification, and fails if it is not delivered.
func (a Alerts) TestRule(ctx context.Context, name string) error {
	_, err := Call(ctx, a.c, &api.TestRule, &api.Ref{Name: name})
	return err
}

// List returns the firing alerts and then the resolved ones, newest first.
func (a Alerts) List(ctx context.Context) (api.AlertList, error) {
	return value(Call(ctx, a.c, &api.List, &operation.Empty{}))
}

// SetSilence creates or replaces the silence with this name.
func (a Alerts) SetSilence(ctx context.Context, name string, silence AlertSilence) (AlertSilence, error) {
	silence.Name = name
	return value(Call(ctx, a.c, &api.SetSilence, &silence))
}

// Silences returns the pending, active and recently expired silences, by name.
func (a Alerts) Silences(ctx context.Context) ([]AlertSilence, error) {
	list, err := value(Call(ctx, a.c, &api.ListSilences, &operation.Empty{}))
	return list.Silences, err
}

// DeleteSilence ends and deletes a silence.
func (a Alerts) DeleteSilence(ctx context.Context, name string) error {
	_, err := Call(ctx, a.c, &api.DeleteSilence, &api.SilenceRef{Name: name})
	return err
}
