package api

import (
	"encoding/json"
	"iter"
	"reflect"
	"slices"
	"strings"

	hosts "nekoq/hosts/api"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	numgen "nekoq/numgen/api"
	pipelines "nekoq/pipelines/api"
	jobs "nekoq/scheduling/api"
	alerts "nekoq/services/alerts/api"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

// Manifest describes definitions. An item has its name and the fields of the request that sets it. A field
// that is left out has its default.
type Manifest struct {
	Set string `json:"set,omitempty" maxBytes:"255" doc:"Name under which the cluster remembers the items, for pruning."`

	Areas           []areas.CreateRequest  `json:"areas,omitempty" maxCount:"50000" doc:"Areas."`
	Roles           []RoleItem             `json:"roles,omitempty" maxCount:"50000" doc:"Roles."`
	Users           []UserItem             `json:"users,omitempty" maxCount:"50000" doc:"Users."`
	ServiceAccounts []AccountItem          `json:"service_accounts,omitempty" maxCount:"50000" doc:"Service accounts, without their keys."`
	UserGroups      []UserGroupItem        `json:"user_groups,omitempty" maxCount:"50000" doc:"Groups of users and service accounts."`
	Quotas          []QuotaItem            `json:"quotas,omitempty" maxCount:"50000" doc:"Quotas of key prefixes."`
	Generators      []numgen.CreateRequest `json:"generators,omitempty" maxCount:"50000" doc:"ID generators."`
	VirtualHosts    []VirtualHostItem      `json:"virtual_hosts,omitempty" maxCount:"50000" doc:"Virtual hosts."`
	Topics          []TopicItem            `json:"topics,omitempty" maxCount:"50000" doc:"Topics."`
	Queues          []QueueItem            `json:"queues,omitempty" maxCount:"50000" doc:"Queues."`
	Bindings        []BindingItem          `json:"bindings,omitempty" maxCount:"50000" doc:"Bindings of topics to queues."`
	Webhooks        []WebhookItem          `json:"webhooks,omitempty" maxCount:"50000" doc:"Webhooks of queues."`
	Policies        []PolicyItem           `json:"policies,omitempty" maxCount:"50000" doc:"Policies of queues and exchanges."`
	ConfigGroups    []ConfigGroupItem      `json:"config_groups,omitempty" maxCount:"50000" doc:"Settings of configuration groups."`
	Config          []ConfigItem           `json:"config,omitempty" maxCount:"50000" doc:"Published configuration items."`
	Scopes          []ScopeItem            `json:"scopes,omitempty" maxCount:"50000" doc:"Scopes, which select the area of a configuration client."`
	Services        []ServiceItem          `json:"services,omitempty" maxCount:"50000" doc:"Service definitions, without their instances."`
	Instances       []InstanceItem         `json:"instances,omitempty" maxCount:"50000" doc:"Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard."`
	Calendars       []CalendarItem         `json:"calendars,omitempty" maxCount:"50000" doc:"Calendars of jobs."`
	Limits          []LimitItem            `json:"limits,omitempty" maxCount:"50000" doc:"Concurrency limits of jobs."`
	Jobs            []jobs.NamedSpec       `json:"jobs,omitempty" maxCount:"50000" doc:"Jobs."`
	Pipelines       []PipelineItem         `json:"pipelines,omitempty" maxCount:"50000" doc:"Pipelines."`
	Apps            []AppItem              `json:"apps,omitempty" maxCount:"50000" doc:"Apps."`
	Alerts          []alerts.Rule          `json:"alerts,omitempty" maxCount:"50000" doc:"Alert rules."`
	Sampling        []SamplingItem         `json:"sampling,omitempty" maxCount:"50000" doc:"Sampling rates of traces."`
}

// Lists yields the name and the slice of each list.
func (m *Manifest) Lists() iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		for field, value := range reflect.ValueOf(m).Elem().Fields() {
			if value.Kind() == reflect.Slice && !yield(jsonName(field), value) {
				return
			}
		}
	}
}

// statusFields lists what a manifest rejects in the types that are both a request and a response.
var statusFields = map[string][]string{
	"bindings": {"revision", "updated", "actor", "id", "destination", "amqp"},
	"webhooks": {"revision", "updated", "actor", "new", "if_revision", "owner", "blocked", "signed", "paused_until", "queue_paused", "error"},
	"alerts":   {"revision", "new", "if_revision", "owner", "blocked"},
}

// StatusFields yields the fields of an item that report a status or set a condition. item is a pointer.
func StatusFields(list string, item any) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		v := reflect.ValueOf(item).Elem()
		for _, field := range reflect.VisibleFields(v.Type()) {
			if slices.Contains(statusFields[list], jsonName(field)) && !yield(jsonName(field), v.FieldByIndex(field.Index)) {
				return
			}
		}
	}
}

func jsonName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

// RoleItem describes a role.
type RoleItem struct {
	Name        string   `json:"name" maxBytes:"1024" doc:"Role name."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the role."`
	Rules       []string `json:"rules,omitempty" maxCount:"1000" maxBytes:"4096" doc:"The role's rules, such as allow read,write key/app/*"`
}

// AccountItem describes a service account.
type AccountItem struct {
	Name        string   `json:"name" maxBytes:"1024" doc:"Name of the account."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the account."`
	Roles       []string `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Complete list of its roles."`
	Networks    []string `json:"networks,omitempty" maxCount:"100" maxBytes:"128" doc:"Networks from which it may connect; a leading ! denies one. Default: all."`
	Disabled    *bool    `json:"disabled,omitempty" doc:"Disable the account. Without this field, a disabled account stays so."`
}

// UserItem describes a user.
type UserItem struct {
	AccountItem
	Password *string `json:"password,omitempty" maxBytes:"1024" secret:"true" doc:"Password; an empty one removes it. Without this field, the user keeps the password."`
}

// UserGroupItem describes a user group.
type UserGroupItem struct {
	Name        string   `json:"name" maxBytes:"1024" doc:"Name of the group."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the group."`
	Members     []string `json:"members,omitempty" maxCount:"10000" maxBytes:"1024" doc:"Complete list of its members: users, and service accounts as service/NAME."`
	Roles       []string `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Complete list of the roles that its members get."`
}

// QuotaItem describes the quota of a key prefix, which identifies it. It has at least one limit.
type QuotaItem struct {
	Prefix     string `json:"prefix" maxBytes:"8192" doc:"Key prefix that the quota applies to. Empty means all keys."`
	MaxBytes   int64  `json:"max_bytes,omitempty" minimum:"0" doc:"Maximum total size of the keys and their current values, in bytes. Default: no limit."`
	MaxKeys    int64  `json:"max_keys,omitempty" minimum:"0" doc:"Maximum number of keys. Default: no limit."`
	MaxWatches int64  `json:"max_watches,omitempty" minimum:"0" doc:"Maximum open watches per node. Default: no limit."`
	WriteRate  int64  `json:"write_rate,omitempty" minimum:"0" doc:"Maximum puts per second. Default: no limit."`
}

// VirtualHostItem describes a virtual host.
type VirtualHostItem struct {
	Name string `json:"name" maxBytes:"255" doc:"Name of the virtual host."`
	mq.VirtualHostSpec
}

// TopicItem describes a topic.
type TopicItem struct {
	Name string `json:"name" maxBytes:"521" doc:"Name of the topic; in another virtual host, amq.vhost/HOST/NAME."`
	mq.TopicSpec
}

// QueueItem describes a queue.
type QueueItem struct {
	Name string `json:"name" maxBytes:"521" doc:"Name of the queue; in another virtual host, amq.vhost/HOST/NAME."`
	mq.QueueSpec
	Settings json.RawMessage `json:"settings,omitempty" maxBytes:"2048" doc:"Keys of a policy that apply to this queue alone."`
	Groups   []string        `json:"groups,omitempty" maxCount:"10000" maxBytes:"128" doc:"Consumer groups to create. Others stay, except for an unused default group. An empty name is the default group."`
}

// BindingItem describes a binding, which all its fields identify.
type BindingItem struct {
	Name string `json:"name,omitempty" maxBytes:"521" doc:"Label for the reader of the manifest. It is not stored."`
	mq.Binding
}

// WebhookItem describes a webhook, which its queue and group identify.
type WebhookItem struct {
	Name string `json:"name,omitempty" maxBytes:"521" doc:"Label for the reader of the manifest, and the default of queue."`
	mq.Webhook
}

// PolicyItem describes a policy.
type PolicyItem struct {
	mq.PolicyID
	mq.PolicySpec
}

// ConfigGroupItem describes the settings of a configuration group.
type ConfigGroupItem struct {
	Name        string   `json:"name" maxBytes:"128" doc:"Name of the group."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Free-text description."`
	Quotes      []string `json:"quotes,omitempty" maxCount:"32" maxBytes:"512" doc:"Groups to include."`
	Review      *bool    `json:"review,omitempty" doc:"Require that a second user publishes each change. Without this field, the group keeps its setting."`
}

// ConfigItem describes a configuration item with its release.
type ConfigItem struct {
	Name        string  `json:"name,omitempty" maxBytes:"514" doc:"AREA/GROUP/KEY, or only the key if group is set."`
	Area        string  `json:"area,omitempty" maxBytes:"128" doc:"Area of the item, if group is set. Default: the area named default."`
	Group       string  `json:"group,omitempty" maxBytes:"128" doc:"Configuration group, such as an application name."`
	Key         string  `json:"key,omitempty" maxBytes:"256" doc:"Key of the item, in place of name."`
	Description string  `json:"description,omitempty" maxBytes:"256" doc:"Free-text description."`
	Type        string  `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type. Defaults to the current one, or else to that of the key's extension."`
	Secret      *bool   `json:"secret,omitempty" doc:"Encrypt the content. Without this field, a secret stays one, and a new item is secret if it overrides a secret or replaces a deleted one."`
	Content     *string `json:"content,omitempty" maxBytes:"10485760" setting:"config.max_content_bytes" secret:"by_flag" doc:"Content to publish. For a secret, (hidden) keeps the stored one."`
	Comment     string  `json:"comment,omitempty" maxBytes:"256" doc:"Comment of the release, if the content changes."`
	ReadOnly    bool    `json:"read_only,omitempty" doc:"Reject changes of the content, except by a manifest."`
	Schema      string  `json:"schema,omitempty" maxBytes:"262144" doc:"JSON Schema, as text, that the content must match."`
}

// ScopeItem describes a scope of the configuration.
type ScopeItem struct {
	Name     string      `json:"name" maxBytes:"128" doc:"Name of the scope."`
	Priority int         `json:"priority,omitempty" doc:"Evaluation order: highest priority first, then by name. Default: 0."`
	Rule     config.Rule `json:"rule" doc:"Rule that selects the clients of the scope."`
	Area     string      `json:"area" maxBytes:"128" doc:"Area assigned to matching clients that specify none."`
}

// ServiceItem describes a service of the discovery.
type ServiceItem struct {
	Name string `json:"name" maxBytes:"255" doc:"Service name."`
	Area string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	naming.ServiceSpec
}

// InstanceItem describes a persistent instance, which its area, service and ID identify. It needs an address that
// is no wildcard.
type InstanceItem struct {
	naming.Registration
	Persistent *bool `json:"persistent,omitempty" doc:"Must be true, which is the default. An ephemeral instance ends with its client, so no manifest has one."`
}

// CalendarItem describes a calendar.
type CalendarItem struct {
	Name        string   `json:"name" maxBytes:"128" doc:"Name of the calendar."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Free-text description."`
	Days        []string `json:"days" maxCount:"1000" maxBytes:"128" doc:"Dates (2027-12-24), annual dates (12-25), weekdays (sat), or ranges of these."`
}

// LimitItem describes a concurrency limit.
type LimitItem struct {
	Name        string `json:"name" maxBytes:"4096" doc:"Name of the concurrency limit."`
	Description string `json:"description,omitempty" maxBytes:"256" doc:"Free-text description."`
	Most        *int   `json:"most" minimum:"0" maximum:"1000000" doc:"Maximum concurrent runs. 0 blocks all runs."`
}

// PipelineItem describes a pipeline.
type PipelineItem struct {
	pipelines.Ref
	pipelines.Spec
}

// AppItem describes an app.
type AppItem struct {
	hosts.AppRef
	hosts.AppSpec
}

// SamplingItem describes the sampling rate of a service, which identifies it.
type SamplingItem struct {
	Service string   `json:"service,omitempty" maxBytes:"256" doc:"Name of the service. Omit it for the default of all services."`
	Rate    *float64 `json:"rate" minimum:"0" maximum:"1" doc:"Probability with which a trace is recorded, from 0 to 1."`
}
