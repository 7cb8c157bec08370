// Code generated from docs/openapi.json by "make fix-golden". DO NOT EDIT.

// The operation "mq-take" takes an MqTakeInput and returns an MqTakeOutput. An input has the path
// parameters, the query parameters and the members of the JSON body side by side; a raw body is its
// member "body". 64-bit numbers that can exceed 2^53 are decimal strings.

/** How an operation maps to HTTP. */
export interface OperationInfo {
  readonly method: string;
  readonly path: string;
  readonly pathParams: readonly string[];
  readonly queryParams: readonly string[];
  readonly body: "json" | "raw" | null;
  /** Whether it accepts the Idempotency-Key header. */
  readonly idempotencyKey: boolean;
  /** Whether it is a write that accepts the query parameter request_number. */
  readonly numbered: boolean;
  /** Whether it can respond with server-sent events. */
  readonly streams: boolean;
}

export type OperationName = keyof Operations;

export type ErrorCode =
  | "invalid_argument"
  | "unknown_field"
  | "bad_page_token"
  | "future_revision"
  | "unauthenticated"
  | "forbidden"
  | "not_found"
  | "method_not_allowed"
  | "not_acceptable"
  | "already_exists"
  | "revision_mismatch"
  | "conflict"
  | "failed_precondition"
  | "compacted"
  | "session_expired"
  | "lease_not_found"
  | "stale_token"
  | "too_large"
  | "unsupported_media_type"
  | "too_many_requests"
  | "canceled"
  | "internal"
  | "unimplemented"
  | "no_leader"
  | "outcome_unknown"
  | "deadline_exceeded"
  | "unavailable"
  | "shutting_down"
  | "service_off"
  | "clock_moved_back"
  | "exhausted"
  | "storage_full"
  | "corrupt"
  | "identity_refused"
  | "version_too_old"
  | "watcher_too_slow"
  | "protocol_violation"
  | "watch_reset"
  | "duplicate_key"
  | "quota_exceeded"
  | "too_many_operations"
  | "not_leader"
  | "register_again"
  | "not_ready"
  | "idempotency_key_reused"
  | "no_binding";

export interface AMQPBinding {
  /** An object with the arguments of the binding. */
  arguments?: unknown;
  /** direct matches the key literally, fanout matches every message, topic has the wildcards * and #, and headers matches the arguments. */
  type?: "direct" | "fanout" | "topic" | "headers";
}

export interface AMQPDeclaration {
  /** Field table of the declared arguments, in base64. */
  arguments?: string;
  /** Whether it is deleted when its last AMQP consumer leaves. */
  auto_delete?: boolean;
  /** Whether it was declared durable. */
  durable?: boolean;
  /** Whether it was migrated from RabbitMQ. */
  imported?: boolean;
  /** Field table of the arguments from RabbitMQ's policies, in base64. */
  policy?: string;
  /** Field table of the arguments that were set later, in base64. */
  settings?: string;
}

export interface AMQPListener {
  /** Address that clients connect to. Absent if the listener is off. */
  address?: string;
  /** ID of the node. */
  node: string;
}

export interface AMQPMessage {
  /** Body, in base64. */
  body?: string;
  /** Exchange to which the message was published. It need not exist. */
  exchange?: string;
  /** Routing key, in base64. */
  key?: string;
  /** Property flags and property list of the content header, in base64. */
  properties: string;
}

export interface AMQPQueue {
  /** An object with the arguments as declared. */
  arguments?: unknown;
  /** Whether it is deleted when its last AMQP consumer leaves. */
  auto_delete?: boolean;
  /** Exchange that receives the dead letters. Empty is the default exchange. */
  dead_letter_exchange?: string;
  /** Whether it was declared durable. Every queue is replicated. */
  durable?: boolean;
  /** Whether it belongs to one connection, and is deleted when that closes. */
  exclusive?: boolean;
  /** Maximum number of ready messages. */
  max_length?: number;
  /** Maximum size of the bodies of the ready messages, in bytes. */
  max_length_bytes?: number;
  /** Time after which a ready message expires. */
  message_ttl?: string;
  /** Name of the operator policy that applies to it. */
  operator_policy_name?: string;
  /** Behaviour at these two limits: drop-head, reject-publish or reject-publish-dlx. */
  overflow?: string;
  /** An object with the arguments that policies add or change. They override the declared ones and the settings. */
  policy?: unknown;
  /** The merged definitions of these two. */
  policy_definition?: unknown;
  /** Name of the policy that applies to it. */
  policy_name?: string;
  /** An object with the keys of a policy that were set on this queue. They override the declared arguments. */
  settings?: unknown;
}

export interface AccessCredential {
  /** ID of the token or key. */
  id: string;
  /** Kind of the credential. */
  kind: "token" | "key";
  /** Label of the token. */
  name?: string;
  /** User whose permissions it has. */
  user: string;
}

export interface AccessKey {
  /** Who created the key. */
  actor?: string;
  /** When the key was created. */
  created: string;
  /** When the key expires. */
  expires?: string;
  /** Key ID. It is not secret. */
  key: string;
}

export interface AccessKey2 {
  /** Signature algorithm; always EdDSA. */
  alg: string;
  /** Curve; always Ed25519. */
  crv: string;
  /** Key ID, as it appears in the header of tokens signed with this key. */
  kid: string;
  /** Key type; always OKP. */
  kty: string;
  /** Intended use; always sig. */
  use: string;
  /** Public key, base64url-encoded. */
  x: string;
}

export interface AccessSelf {
  /** Resource kinds, as named in rules, in which the caller may change at least one resource. All kinds while authentication is disabled. */
  changes: string[];
  /** Whether authentication is enabled. If it is not, all requests are allowed. */
  enabled: boolean;
  /** The caller's groups. */
  groups?: string[];
  /** Display name of the OpenID Connect provider, if one is configured; log in with GET /v1/auth/oidc. */
  oidc?: string;
  /** Resource kinds in which the caller may read at least one resource. All kinds while authentication is disabled. */
  reads: string[];
  /** The caller's roles, including those inherited from groups. */
  roles?: string[];
  /** ID of the API token that the request was sent with. */
  token?: string;
  /** Name of the caller; empty for an unauthenticated client. */
  user?: string;
}

export interface AccessToken {
  /** The access token. Send it as Authorization: Bearer TOKEN. */
  access_token: string;
  /** Seconds until the access token expires. */
  expires_in: number;
  /** Token that obtains new access tokens without the key; valid for auth.refresh_ttl. */
  refresh_token?: string;
  /** Subject of the token, such as service/orders or user/alice. */
  subject: string;
  /** Token type; always Bearer. */
  token_type: string;
}

export interface AccessTokenRequest {
  /** Intended recipient of the token, such as the service you will call. Only that recipient accepts it. Default: nekoq, the servers. */
  audience?: string;
  /** ID of a service account key. */
  key?: string;
  /** Arbitrary string. A proof is accepted only once; a different nonce gives a different proof. */
  nonce?: string;
  /** Hex-encoded HMAC-SHA256 of key, time and nonce, joined by newlines (no trailing newline), keyed with the secret. */
  proof?: string;
  /** Refresh token returned with an earlier access token. */
  refresh_token?: string;
  /** The key's secret. Alternatively, send time and proof. */
  secret?: string;
  /** Time of the proof in Unix seconds. It must be within auth.proof_window of the server's clock. */
  time?: number;
}

export interface Account {
  /** Description of the account. */
  description?: string;
  /** Whether the account is disabled and so has no permissions. */
  disabled?: boolean;
  /** The account's keys, oldest first. */
  keys: AccessKey[];
  /** Networks from which the account may connect; a leading ! denies a network. */
  networks?: string[];
  /** The account's roles. */
  roles: string[];
  /** Service account name. */
  service: string;
}

export interface AccountDigests {
  /** Whether authentication is enabled. */
  enabled: boolean;
  /** How many tokens this origin can have beside the other tokens. */
  max_tokens: number;
  /** Digest by role name; empty for a role of another origin. */
  roles: Record<string, string>;
  /** Digest by user name; empty for a user of another origin. */
  users: Record<string, string>;
}

export interface AccountItem {
  /** Description of the account. */
  description?: string;
  /** Disable the account. Without this field, a disabled account stays so. */
  disabled?: boolean;
  /** Name of the account. */
  name: string;
  /** Networks from which it may connect; a leading ! denies one. Default: all. */
  networks?: string[];
  /** Complete list of its roles. */
  roles?: string[];
}

export interface AccountList {
  /** Service accounts, sorted by name. */
  accounts: Account[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
}

export interface Activity {
  /** Number of consumers on all nodes. */
  consumers: number;
  /** There may be more consumers: a node did not respond, or a group has more than 100,000 unacknowledged messages. */
  incomplete?: boolean;
  /** Rates of the last 5 seconds. Absent if the node has just started or cannot reach the leader. */
  rates?: RateSample;
}

export interface Alarm {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Name of the alert rule. */
  alarm: string;
  /** Alert only on jobs in this area. Defaults to all areas. */
  area?: string;
  /** In responses: why it sends no notifications, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** Number of consecutive failed runs that triggers the alert. Default 1. */
  failures?: number;
  /** Apply only if the job alert is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Alert only on jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Fail if the job alert already exists. */
  new?: boolean;
  /** Conditions to alert on: failed, late, skipped or missing. Defaults to all. */
  on?: string[];
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders until the job recovers, 1m to 720h. By default there are none. */
  repeat?: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Report a job as missing if no run has succeeded for this long. Default 0s (disabled). */
  silence?: string;
  /** Topic that receives each notification as a message, with the code as its routing key. */
  topic?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
}

export interface AlarmList {
  /** Alert rules, sorted by name. */
  alarms: Alarm[];
}

export interface Alert {
  /** Why a notification has not been delivered. */
  delivery_error?: string;
  /** Time at which it was resolved. */
  ended?: string;
  /** ID of the alert, the same when it fires and when it is resolved. */
  id: string;
  /** Condition of the rule. */
  on: string;
  /** Number of the latest reminder, counted from 1. */
  reminder?: number;
  /** Name of the rule. */
  rule: string;
  /** In lists: the name of an active silence that matches this firing alert. */
  silenced_by?: string;
  /** Time at which the alert fired. */
  started: string;
  /** Whether the condition still holds. */
  state: "firing" | "resolved" | "test";
  /** Service, queue, pipeline, host or app that it is about. */
  target: string;
  /** One sentence for people. */
  text: string;
  /** Value at the last change of state, in the unit of the threshold. */
  value: number;
}

export interface AlertList {
  /** Firing alerts and then resolved ones, newest first. */
  alerts: Alert[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** True if there are more than the 2,000 alerts that are listed. */
  truncated?: boolean;
}

export interface AlertsRule {
  /** Threshold: a fraction for error_rate and disk, seconds for p99 and oldest_message, and messages for backlog and dead_letters. Defaults to 0.9 for disk, and otherwise to 0; p99 and oldest_message require it. A manifest file may give them a duration such as 500ms or 10m. */
  above?: number;
  /** In responses: why it is not evaluated, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** How long the condition must hold before the alert fires, up to 24h. Defaults to 5m for pipeline_stalled, and otherwise to 0s. */
  for?: string;
  /** Apply only if the rule is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Name of the alert rule. */
  name: string;
  /** Fail if the rule already exists. */
  new?: boolean;
  /** Condition to watch. */
  on: "error_rate" | "p99" | "backlog" | "dead_letters" | "oldest_message" | "pipeline_failed" | "pipeline_stalled" | "host_offline" | "disk" | "crash_loop" | "rollback" | "backup_failed";
  /** For error_rate and p99: the operation to watch. Defaults to the service's requests. */
  operation?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders while an alert fires, 1s to 720h. By default there are none. */
  repeat?: string;
  /** In lists: the store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Service, queue, pipeline, host or app to watch. By default each one is watched, and has its own alert. */
  target?: string;
  /** Topic that receives each notification as a message, with the state as its routing key. */
  topic?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
  /** For error_rate and p99: the period that is evaluated, 1m to 24h. Defaults to 5m. */
  window?: string;
}

export interface AlertsRuleSetBody {
  /** Threshold: a fraction for error_rate and disk, seconds for p99 and oldest_message, and messages for backlog and dead_letters. Defaults to 0.9 for disk, and otherwise to 0; p99 and oldest_message require it. A manifest file may give them a duration such as 500ms or 10m. */
  above?: number;
  /** In responses: why it is not evaluated, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** How long the condition must hold before the alert fires, up to 24h. Defaults to 5m for pipeline_stalled, and otherwise to 0s. */
  for?: string;
  /** Condition to watch. */
  on: "error_rate" | "p99" | "backlog" | "dead_letters" | "oldest_message" | "pipeline_failed" | "pipeline_stalled" | "host_offline" | "disk" | "crash_loop" | "rollback" | "backup_failed";
  /** For error_rate and p99: the operation to watch. Defaults to the service's requests. */
  operation?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders while an alert fires, 1s to 720h. By default there are none. */
  repeat?: string;
  /** In lists: the store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Service, queue, pipeline, host or app to watch. By default each one is watched, and has its own alert. */
  target?: string;
  /** Topic that receives each notification as a message, with the state as its routing key. */
  topic?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
  /** For error_rate and p99: the period that is evaluated, 1m to 24h. Defaults to 5m. */
  window?: string;
}

export interface AlertsSilenceSetBody {
  /** In responses: its last author, as listener:principal. */
  actor?: string;
  /** Reason for the silence. */
  comment?: string;
  /** End of the silence, at most 366 days from now. */
  ends?: string;
  /** In requests: the length of the silence, instead of ends. */
  for?: string;
  /** Job whose alerts and email to silence, as NAME or AREA/NAME. A final * matches any ending; * alone matches all areas. */
  job?: string;
  /** Alert rule to silence. A final * matches any ending. Defaults to * if there is a target. */
  rule?: string;
  /** Start of the silence. Defaults to now. */
  starts?: string;
  /** In responses: whether it applies now. */
  state?: "pending" | "active" | "expired";
  /** Silence only the rule's alerts about this target. A final * matches any ending. */
  target?: string;
}

export interface Answer {
  /** Response of each step, in order. */
  answers: unknown[];
  /** Store revision after the transaction. */
  revision?: number;
}

export interface App {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Why the owner could not apply the app now. Its processes keep running, but it gets no new configuration or hosts. */
  blocked?: string;
  /** Number of the last completed release, which new hosts get. */
  current?: number;
  /** Why the last release or restart failed. Absent once the app is changed again. */
  failure?: string;
  /** Number of online hosts on which it is healthy. */
  healthy: number;
  /** Number of hosts that the app selects. */
  hosts: number;
  /** State on each host. Not in lists. */
  instances?: HostsInstance[];
  /** The newest release. */
  latest: HostsRelease;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** User with whose permissions the app acts. Absent if it was applied without authentication. */
  owner?: string;
  /** Store revision of the last change, which includes the progress of a rollout. */
  revision?: number;
  /** The rollout that is under way. */
  rollout?: Rollout;
  /** State of the app. */
  state: "rolling_out" | "awaiting_promotion" | "rolling_back" | "running" | "failed" | "stopped";
  /** Always empty. */
  warning?: string;
}

export interface AppItem {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** A command that runs once before each release, such as a database migration. */
  before_release?: HookSpec;
  /** Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar. */
  command?: string[];
  /** Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign. */
  env?: Record<string, string>;
  /** Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them. */
  files?: Record<string, string>;
  /** Message types that the app handles as a processor. */
  handles?: string[];
  /** The app runs on the hosts in its area or below it that have all of these labels. */
  hosts?: Record<string, string>;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** SHA-256 of an uploaded package by platform, such as linux/amd64, or any. */
  package?: Record<string, string>;
  /** If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar. */
  package_file?: string;
  /** Reasons for a restart, besides the end of the process. */
  restart?: RestartSpec;
  /** Registers the app in discovery. */
  service?: ServiceSpec;
  /** How the processes are stopped. */
  stop?: StopSpec;
  /** How releases are rolled out. */
  update?: UpdateSpec;
  /** User to run as, who may also call through the app's sidecar. Defaults to the agent's user. */
  user?: string;
  /** Services to call through the sidecar. Each gives a variable such as ORDERS_URL. */
  uses?: string[];
}

export interface AppList {
  /** Apps in the order of their areas and names. */
  apps: App[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface AppSpec {
  /** A command that runs once before each release, such as a database migration. */
  before_release?: HookSpec;
  /** Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar. */
  command?: string[];
  /** Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign. */
  env?: Record<string, string>;
  /** Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them. */
  files?: Record<string, string>;
  /** Message types that the app handles as a processor. */
  handles?: string[];
  /** The app runs on the hosts in its area or below it that have all of these labels. */
  hosts?: Record<string, string>;
  /** SHA-256 of an uploaded package by platform, such as linux/amd64, or any. */
  package?: Record<string, string>;
  /** If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar. */
  package_file?: string;
  /** Reasons for a restart, besides the end of the process. */
  restart?: RestartSpec;
  /** Registers the app in discovery. */
  service?: ServiceSpec;
  /** How the processes are stopped. */
  stop?: StopSpec;
  /** How releases are rolled out. */
  update?: UpdateSpec;
  /** User to run as, who may also call through the app's sidecar. Defaults to the agent's user. */
  user?: string;
  /** Services to call through the sidecar. Each gives a variable such as ORDERS_URL. */
  uses?: string[];
}

export interface Applied {
  /** Outcome for each submitted or deleted job, in request order. */
  changes: JobChange[];
  /** Whether pruning reached its limit. Repeat the request to delete the rest. */
  more?: boolean;
  /** Store revision of the change. 0 if nothing changed. */
  revision?: number;
}

export interface AppliedApp {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Why the owner could not apply the app now. Its processes keep running, but it gets no new configuration or hosts. */
  blocked?: string;
  /** False if the app had this definition already, or was kept. */
  changed: boolean;
  /** Number of the last completed release, which new hosts get. */
  current?: number;
  /** Why the last release or restart failed. Absent once the app is changed again. */
  failure?: string;
  /** Number of online hosts on which it is healthy. */
  healthy: number;
  /** Number of hosts that the app selects. */
  hosts: number;
  /** State on each host. Not in lists. */
  instances?: HostsInstance[];
  /** With if_changed: why the app does not run this definition, and was left as it is. */
  kept?: string;
  /** The newest release. */
  latest: HostsRelease;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** User with whose permissions the app acts. Absent if it was applied without authentication. */
  owner?: string;
  /** Number of the release that has this definition. */
  release?: number;
  /** Store revision of the last change, which includes the progress of a rollout. */
  revision?: number;
  /** The rollout that is under way. */
  rollout?: Rollout;
  /** State of the app. */
  state: "rolling_out" | "awaiting_promotion" | "rolling_back" | "running" | "failed" | "stopped";
  /** Always empty. */
  warning?: string;
}

export interface AppliedManifest {
  /** The items that change, in the order in which they do. */
  changes: ItemChange[];
  /** What stays although the manifest does not list it, up to 1,000 entries. Complete only with prune, check or dry_run. */
  kept?: KeptItem[];
  /** What is left to do, such as secrets that have no value, and warnings that need no confirmation. */
  notes?: string[];
  /** The release of each app of the manifest, in the same order. */
  releases?: ItemRelease[];
  /** Store revision after the change. Absent if nothing was written. */
  revision?: number;
  /** Number of items that are already as described. */
  unchanged: number;
}

export interface ApplyManifestRequest {
  /** Alert rules. */
  alerts?: AlertsRule[];
  /** Apps. */
  apps?: AppItem[];
  /** Areas. */
  areas?: WarehouseCreateRequest[];
  /** Bindings of topics to queues. */
  bindings?: BindingItem[];
  /** Calendars of jobs. */
  calendars?: CalendarItem[];
  /** Like dry_run, but the permission to read an item suffices. The secrets of an item that the caller may not set are not compared. */
  check?: boolean;
  /** Published configuration items. */
  config?: ConfigItem[];
  /** Settings of configuration groups. */
  config_groups?: ConfigGroupItem[];
  /** Like force, for single items, each as LIST/NAME of a dry run's change. */
  confirmed?: string[];
  /** Return the changes without making them. */
  dry_run?: boolean;
  /** Also make the changes that have a warning, because they destroy something that no manifest restores, such as messages or keys. */
  force?: boolean;
  /** ID generators. */
  generators?: CreateRequest[];
  /** Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard. */
  instances?: InstanceItem[];
  /** Jobs. */
  jobs?: NamedSpec[];
  /** Concurrency limits of jobs. */
  limits?: LimitItem[];
  /** Pipelines. */
  pipelines?: PipelineItem[];
  /** Policies of queues and exchanges. */
  policies?: PolicyItem[];
  /** Delete the items that this set applied earlier, and that no set lists any more. */
  prune?: boolean;
  /** Queues. */
  queues?: QueueItem[];
  /** Quotas of key prefixes. */
  quotas?: QuotaItem[];
  /** Also start a release for an unchanged app whose release has failed or was rolled back, as applying the app alone does. */
  redeploy?: boolean;
  /** With source: the repository that holds that path. Pruning what came from another needs force. */
  repository?: string;
  /** Roles. */
  roles?: RoleItem[];
  /** Sampling rates of traces. */
  sampling?: SamplingItem[];
  /** Scopes, which select the area of a configuration client. */
  scopes?: ScopeItem[];
  /** Service accounts, without their keys. */
  service_accounts?: AccountItem[];
  /** Service definitions, without their instances. */
  services?: ServiceItem[];
  /** Name under which the cluster remembers the items, for pruning. */
  set?: string;
  /** Path from which the name of the set was derived, if it was. Pruning what came from another path needs force. */
  source?: string;
  /** Topics. */
  topics?: TopicItem[];
  /** Hashes of the packages that a dry run takes as uploaded. */
  uploads?: string[];
  /** Groups of users and service accounts. */
  user_groups?: UserGroupItem[];
  /** Users. */
  users?: UserItem[];
  /** Virtual hosts. */
  virtual_hosts?: VirtualHostItem[];
  /** Webhooks of queues. */
  webhooks?: WebhookItem[];
}

export interface ApplyRequest {
  /** Let a prune without fields select all jobs. */
  all?: boolean;
  /** Report the changes without applying them. */
  dry_run?: boolean;
  /** Job definitions in any order. Maximum 1000. */
  jobs: NamedSpec[];
  /** Delete the jobs that match this selector and are not in the request, up to 1000 per request. */
  prune?: Choice;
}

export interface AppsApplyBody {
  /** A command that runs once before each release, such as a database migration. */
  before_release?: HookSpec;
  /** Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar. */
  command?: string[];
  /** Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign. */
  env?: Record<string, string>;
  /** Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them. */
  files?: Record<string, string>;
  /** Message types that the app handles as a processor. */
  handles?: string[];
  /** The app runs on the hosts in its area or below it that have all of these labels. */
  hosts?: Record<string, string>;
  /** SHA-256 of an uploaded package by platform, such as linux/amd64, or any. */
  package?: Record<string, string>;
  /** If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar. */
  package_file?: string;
  /** Reasons for a restart, besides the end of the process. */
  restart?: RestartSpec;
  /** Registers the app in discovery. */
  service?: ServiceSpec;
  /** How the processes are stopped. */
  stop?: StopSpec;
  /** How releases are rolled out. */
  update?: UpdateSpec;
  /** User to run as, who may also call through the app's sidecar. Defaults to the agent's user. */
  user?: string;
  /** Services to call through the sidecar. Each gives a variable such as ORDERS_URL. */
  uses?: string[];
}

export interface AppsRollbackBody {
  /** Number of the release to return to. Defaults to the last completed one during a rollout, and else to the one that the current release replaced. */
  release?: number;
}

export interface Area {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Creation time (RFC 3339). */
  created?: string;
  /** Store revision at which the area was created. 0 for a root that was never changed. */
  created_revision: number;
  /** Free-text description. */
  description?: string;
  /** Name of the area, unique in the tree. */
  name: string;
  /** Parent area. Empty for the root. */
  parent: string;
  /** Store revision of the last change. */
  revision: number;
  /** Time of the last change (RFC 3339). */
  updated?: string;
}

export interface AreaList {
  /** Areas, sorted by name. */
  areas: Area[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Revision of the area tree. */
  revision: number;
}

export interface AreasCreateBody {
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Parent area. Defaults to the root area, default. */
  parent?: string;
}

export interface AreasUpdateBody {
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** New parent area. */
  parent?: string;
}

export interface Assignment {
  /** Area of the job. */
  area: string;
  /** Attempt number, starting at 1. */
  attempt: number;
  /** Scheduled time of the run. */
  due: string;
  /** Worker input rendered from the job's definition. */
  input?: string;
  /** Name of the job. */
  job: string;
  /** Parameters of the run. */
  params?: Record<string, string>;
  /** Name of the worker queue. */
  queue: string;
  /** ID of the run, including its shard. */
  run: string;
  /** Shard number, starting at 0. */
  shard?: number;
  /** Number of shards of the run. */
  shards?: number;
  /** Time that is left to begin the run. If the poll was sent longer ago than this, or the run came from the stream, do not begin it, and poll again. */
  start_within?: string;
  /** Time that the attempt has left until its timeout. The worker must then stop it, even without contact to a server. */
  timeout?: string;
  /** Fencing token, which increases with each attempt. Include it in the run's writes to other systems. */
  token: number;
  /** W3C traceparent with which the run was started, if the worker has set trace_context. */
  traceparent?: string;
  /** W3C tracestate that accompanies traceparent. */
  tracestate?: string;
}

export interface AttachRequest {
  /** Name of this cluster among the parent's hosts. Defaults to cluster- and the start of its ID. */
  name?: string;
  /** Enrolment token of the parent. */
  token: string;
}

export interface Attempt {
  /** Consumer that received the message. */
  member?: string;
  /** Reason why the delivery failed, as free text. */
  reason?: string;
  /** Time of the delivery. */
  time: string;
}

export interface Attention {
  /** True if alerts were omitted because the caller lacks permission to read their subjects. */
  filtered?: boolean;
  /** Active alerts, most severe first. */
  notices: Notice[];
}

export interface Attribute {
  /** Name of the attribute. */
  key: string;
  /** Value as text. Arrays and maps are JSON, and bytes are base64. */
  value: string;
}

export interface AuditLine {
  /** Action performed. */
  action: string;
  /** Fingerprint of the new value. */
  after?: string;
  /** Fingerprint of the previous value. Equal values have the same fingerprint; it does not reveal the value. */
  before?: string;
  /** Number of identical requests within the same second. */
  count?: number;
  /** Additional details of the action. */
  detail?: string;
  /** Listener on which the request arrived; internal means the server itself. */
  door?: string;
  /** Client address. */
  from?: string;
  /** Key revision of a change of keys, until their history is compacted. */
  key_revision?: number;
  /** Resource kind, as named in rules. */
  kind: string;
  /** Resource name, quoted if it is not text. Empty means all resources of the kind. */
  name?: string;
  /** Node that recorded the entry, if the request changed nothing. */
  node?: string;
  /** Sequence number of the entry. */
  number: number;
  /** Error code if the request was rejected; empty if it succeeded. */
  refused?: string;
  /** Request ID. */
  request_id?: string;
  /** Store revision of the change; for other entries, the store revision at that time. */
  revision: number;
  /** The entry as a sentence. */
  text?: string;
  /** Time of the action. */
  time: string;
  /** Who performed the action. */
  who: string;
}

export interface AuditVerdict {
  /** Sequence number at which the chain is broken; this entry and all earlier ones cannot be trusted. */
  broken?: number;
  /** Size of the checked entries in bytes. */
  bytes: number;
  /** Sequence number of the first entry checked. Earlier entries have been removed. */
  first?: number;
  /** Head hash, which covers all entries so far. */
  head?: string;
  /** Number of entries checked. */
  lines: number;
  /** Node whose copy was verified. */
  node: string;
  /** Whether the whole chain is intact and contains the given head hash, if any. */
  ok: boolean;
  /** Why the verification failed. */
  reason?: string;
  /** Time of the first entry checked. */
  since?: string;
}

export interface AuthAccountSetBody {
  /** Description of the account, up to 256 bytes. */
  description?: string;
  /** Disable the account, which then has no permissions. */
  disabled?: boolean;
  /** Apply only if the account has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Networks and addresses from which the account may connect; a leading ! denies one. An empty list allows all. */
  networks?: string[];
  /** Complete list of the account's roles. */
  roles?: string[];
}

export interface AuthCertificateCreateBody {
  /** PEM certificate signing request for an ECDSA P-256 key. Everything in it except the public key is ignored. */
  request: string;
  /** Validity period of the certificate, at most one year. Default: 90 days. For a user who logs in through single sign-on, the default and the maximum are 30 days. */
  ttl?: string;
}

export interface AuthGroupSetBody {
  /** Members to add; other members are unchanged. */
  add?: string[];
  /** Description of the group, up to 256 bytes. */
  description?: string;
  /** Apply only if the group has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Complete list of members, up to 10,000: users, and service accounts as service/NAME. */
  members?: string[];
  /** Members to remove; other members are unchanged. */
  remove?: string[];
  /** Complete list of the group's roles. */
  roles?: string[];
}

export interface AuthKeyCreateBody {
  /** Lifetime of the key. Default: no expiry. */
  ttl?: string;
}

export interface AuthRoleSetBody {
  /** Description of the role, up to 256 bytes. */
  description?: string;
  /** Apply only if the role has exactly these rules, in the order of a response. */
  if_rules?: string[];
  /** The role's rules, such as allow read,write key/app/* */
  rules: string[];
}

export interface AuthTokenRevokeBody {
  /** Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already. */
  cascade?: boolean;
  /** Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them. */
  keep_created?: boolean;
}

export interface AuthUserSetBody {
  /** Description of the user, up to 256 bytes. */
  description?: string;
  /** Disable the user, who then has no permissions. */
  disabled?: boolean;
  /** Apply only if the user has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Networks and addresses from which the user may connect; a leading ! denies one. An empty list allows all. */
  networks?: string[];
  /** New password; "" removes it, so that the user can authenticate only with tokens. */
  password?: string;
  /** Complete list of the user's roles. root, system:operator, system:reader and system:runtime are built in. */
  roles?: string[];
}

export interface Authority {
  /** Whether the CA's private key is kept outside the cluster. */
  by_hand?: boolean;
  /** The CA certificate as PEM, for clients. */
  certificate: string;
  /** Start of the CA certificate's validity. */
  from: string;
  /** When the cluster stops trusting the CA. */
  leaves?: string;
  /** SHA-256 hash of the CA's public key. */
  pin: string;
  /** Whether this is the CA that currently signs certificates. */
  signs: boolean;
  /** Subject name of the CA. */
  subject: string;
  /** When the CA certificate expires. */
  until: string;
}

export interface Backfill {
  /** Runs started for the scheduled times. */
  runs?: string[];
  /** Scheduled times in the period, at most 1000. They run one at a time unless the job allows concurrent runs. */
  times: DueTime[];
}

export interface BackupMessage {
  /** Key, headers and body, in base64. A dry run needs none. */
  message?: string;
  /** ID, topic, times and delivery history, in base64. */
  record?: string;
}

export interface BackupStatus {
  /** Every object that the periods need was in the store at this time or later. */
  checked_at?: string;
  /** ID under which the cluster's backups are stored. */
  cluster_id: string;
  /** Whether the log is uploaded between full backups. */
  continuous: boolean;
  /** The node's backup.dir; empty if none is configured. */
  dir: string;
  /** Why the last upload or backup failed. */
  error?: string;
  /** Parts of the periods in which an event log may be restored without some of its messages; at most 20, oldest first. */
  event_log_gaps?: EventLogGap[];
  /** How complete the uploaded event logs are; absent unless the node uploads them. */
  event_logs?: EventLogStatus;
  /** Steps of the upload whose last attempt failed. */
  failures?: Failure[];
  /** Describes the objects that a copy of a server has uploaded under the same cluster ID. */
  fork?: string;
  /** Whether the uploaded log lacks entries, so that its end can be restored only after the next full backup. */
  gap: boolean;
  /** ID of the cluster key that encrypts new uploads. */
  key?: string;
  /** How long the upload of the log has been behind; 0s while it keeps up. */
  lag: string;
  /** Time of the last successful full backup. */
  last_full?: string;
  /** Which uploaded objects are missing or unusable, and have not expired yet. */
  lost?: string;
  /** ID of the responding node. */
  node: string;
  /** Periods that can be restored from the URL, or else the backups in the directory; at most one for each retained full backup, oldest first. Empty while the store cannot be listed. */
  periods: Period[];
  /** Mode of the cluster. A held cluster takes no backups. */
  site: "active" | "held" | "handing_over" | "handed_over" | "replaced";
  /** How old the JetStream streams are in a restore of the newest moment; absent while no backup is known. */
  streams?: StreamAges;
  /** Index of the last uploaded log entry. */
  uploaded_index: number;
  /** The node's backup.url; empty if none is configured. */
  url: string;
}

export interface Backups {
  /** The node's backup directory (backup.dir); empty if none is configured. */
  dir: string;
  /** Why the last backup failed or is incomplete; absent if it succeeded. */
  error?: string;
  /** Backups in the directory, newest first. */
  files: File[];
  /** Time of this node's next backup; absent if another node writes backups or none is scheduled. */
  next?: string;
  /** ID of the responding node. */
  node: string;
  /** ID of the node that writes the scheduled backups: backup.node, or else the leader. Only its list shows their result. Absent while no leader is known. */
  writer?: string;
}

export interface BadRecord {
  /** The record before the steps, as the JSON text of a CloudEvent. Only its first 64 KiB are kept. */
  event: string;
  /** Hash of the record's ID and data. */
  fingerprint: string;
  /** Bytes of the whole event. */
  size: number;
  /** Part of the pipeline that rejected the record. */
  stage: "source" | "steps" | "sink";
}

export interface BegunTask {
  /** Task ID. Get its status at /v1/system/tasks/{task}. */
  task: string;
}

export interface Binding {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: set if the binding matches by the rules of AMQP. */
  amqp?: AMQPBinding;
  /** Topic that receives the messages in place of a queue. Only AMQP clients create such bindings. */
  destination?: string;
  /** Headers that a message must also have. */
  headers?: Record<string, string>;
  /** In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match. */
  id?: string;
  /** Pattern that the routing key must match, such as order.* or order.>. Empty matches every key. */
  key?: string;
  /** Whether a message must match all of the headers or any of them. Default all. */
  match?: "all" | "any";
  /** Name of the queue. */
  queue: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Name of the topic. */
  topic: string;
  /** Time of the last change. */
  updated?: string;
}

export interface BindingItem {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: set if the binding matches by the rules of AMQP. */
  amqp?: AMQPBinding;
  /** Topic that receives the messages in place of a queue. Only AMQP clients create such bindings. */
  destination?: string;
  /** Headers that a message must also have. */
  headers?: Record<string, string>;
  /** In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match. */
  id?: string;
  /** Pattern that the routing key must match, such as order.* or order.>. Empty matches every key. */
  key?: string;
  /** Whether a message must match all of the headers or any of them. Default all. */
  match?: "all" | "any";
  /** Label for the reader of the manifest. It is not stored. */
  name?: string;
  /** Name of the queue. */
  queue: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Name of the topic. */
  topic: string;
  /** Time of the last change. */
  updated?: string;
}

export interface BindingList {
  /** Bindings, sorted by topic and queue. */
  bindings: Binding[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
}

export interface BriefKey {
  /** Name of the key. */
  key: string;
  /** Key in base64, if it is not valid UTF-8. */
  key_base64?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Value in base64. Omitted with keys_only. */
  value?: string;
}

export interface Calendar {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Name of the calendar. */
  calendar: string;
  /** Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15). */
  days: string[];
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Apply only if the calendar is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Fail if the calendar already exists. */
  new?: boolean;
  /** Store revision of the last change. */
  revision?: number;
  /** Time of the last change. */
  updated?: string;
}

export interface CalendarItem {
  /** Dates (2027-12-24), annual dates (12-25), weekdays (sat), or ranges of these. */
  days: string[];
  /** Free-text description. */
  description?: string;
  /** Name of the calendar. */
  name: string;
}

export interface CalendarList {
  /** Calendars, sorted by name. */
  calendars: Calendar[];
}

export interface Call {
  /** Calls in the sample. */
  count: number;
  /** Failed calls in the sample. */
  errors: number;
  /** Calling service. */
  from: string;
  /** Called service. */
  to: string;
}

export interface CallAnswer {
  /** Replies in order of arrival. */
  answers: MqAnswer[];
}

export interface Certificate {
  /** The certificate, PEM-encoded. */
  certificate: string;
  /** When the certificate expires. */
  until: string;
  /** User that the certificate identifies. */
  user: string;
}

export interface Change {
  /** Areas that were created, moved or updated. */
  areas?: Area[];
  /** False only if a long poll expired without a change. */
  changed: boolean;
  /** Names of deleted areas. */
  deleted?: string[];
  /** True if areas contains the whole tree rather than a change. */
  full?: boolean;
  /** Revision of the area tree after this change. */
  revision: number;
}

export interface Changed {
  /** Revision of the key-value store. */
  revision: number;
}

export interface Check {
  /** Request body of an http check. */
  body?: string;
  /** Consecutive failures after which the check is critical. Default: 3. */
  failures?: number;
  /** Follow up to 10 redirects in an http check. Ephemeral instances only. */
  follow_redirects?: boolean;
  /** Request headers of an http check. */
  headers?: Record<string, string[]>;
  /** Status before the first result. Default: passing for ttl checks and persistent instances, otherwise critical. */
  initial?: "passing" | "warning" | "critical";
  /** Interval between checks, or the time within which a ttl check must be reported. Default: 10s. */
  interval?: string;
  /** Host to connect to when the target or a redirect names localhost or a loopback address. Default: the node that runs the check. Ephemeral instances only. */
  localhost?: string;
  /** Request method of an http check. Default: GET. */
  method?: string;
  /** Check name, unique within the instance. Default: the check type. */
  name?: string;
  /** Consecutive successes after which the check is passing. Default: 1. */
  passes?: number;
  /** How long the check may be critical before the instance is removed. Default: never removed. */
  remove_after?: string;
  /** Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay. */
  secret_headers?: string[];
  /** What to check: a URL for http, or host:port for tcp and grpc (grpc may add /SERVICE). Default: the instance's address and port. */
  target?: string;
  /** Timeout of one check. Default: 5s, or the interval if that is shorter. */
  timeout?: string;
  /** Use TLS in a tcp or grpc check. Ephemeral instances only. */
  tls?: boolean;
  /** Name to send and to verify in the TLS handshake. Default: the host of the target. Ephemeral instances only. */
  tls_server_name?: string;
  /** Verify the target's TLS certificate. Default: true. */
  tls_verify?: boolean;
  /** Check type. http: a 2xx status passes and 429 warns. tcp: a connection succeeds. grpc: the gRPC health service. ttl: the instance reports its own status. static: the check of a persistent instance keeps its initial status. */
  type: "http" | "tcp" | "grpc" | "ttl" | "static";
  /** Disable flap damping, so that a flapping check needs no extra successes to pass. Ephemeral instances only. */
  undamped?: boolean;
  /** Consecutive failures after which the check is in warning, until it becomes critical. Default: never. Ephemeral instances only. */
  warn_after?: number;
}

export interface CheckResult {
  /** Request body of an http check. */
  body?: string;
  /** Consecutive failures after which the check is critical. Default: 3. */
  failures?: number;
  /** Follow up to 10 redirects in an http check. Ephemeral instances only. */
  follow_redirects?: boolean;
  /** Request headers of an http check. */
  headers?: Record<string, string[]>;
  /** Status before the first result. Default: passing for ttl checks and persistent instances, otherwise critical. */
  initial?: "passing" | "warning" | "critical";
  /** Interval between checks, or the time within which a ttl check must be reported. Default: 10s. */
  interval?: string;
  /** Host to connect to when the target or a redirect names localhost or a loopback address. Default: the node that runs the check. Ephemeral instances only. */
  localhost?: string;
  /** Request method of an http check. Default: GET. */
  method?: string;
  /** Check name, unique within the instance. Default: the check type. */
  name?: string;
  /** Node that runs the check. */
  node?: string;
  /** Latest output of the check, up to 8 KiB. */
  output?: string;
  /** Consecutive successes after which the check is passing. Default: 1. */
  passes?: number;
  /** How long the check may be critical before the instance is removed. Default: never removed. */
  remove_after?: string;
  /** Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay. */
  secret_headers?: string[];
  /** When the status last changed. */
  since?: string;
  /** Status of the check. */
  status: "passing" | "warning" | "critical";
  /** What to check: a URL for http, or host:port for tcp and grpc (grpc may add /SERVICE). Default: the instance's address and port. */
  target?: string;
  /** Timeout of one check. Default: 5s, or the interval if that is shorter. */
  timeout?: string;
  /** Use TLS in a tcp or grpc check. Ephemeral instances only. */
  tls?: boolean;
  /** Name to send and to verify in the TLS handshake. Default: the host of the target. Ephemeral instances only. */
  tls_server_name?: string;
  /** Verify the target's TLS certificate. Default: true. */
  tls_verify?: boolean;
  /** Check type. http: a 2xx status passes and 429 warns. tcp: a connection succeeds. grpc: the gRPC health service. ttl: the instance reports its own status. static: the check of a persistent instance keeps its initial status. */
  type: "http" | "tcp" | "grpc" | "ttl" | "static";
  /** Disable flap damping, so that a flapping check needs no extra successes to pass. Ephemeral instances only. */
  undamped?: boolean;
  /** Consecutive failures after which the check is in warning, until it becomes critical. Default: never. Ephemeral instances only. */
  warn_after?: number;
}

export interface CheckSpec {
  /** Program and arguments that must exit with status 0. It runs with the app's user, directory and environment. */
  command?: string[];
  /** Host header and TLS server name. The check still connects to the app's own port. */
  host?: string;
  /** Path that must respond with a 2xx status. By default the port must accept a connection. */
  http?: string;
  /** Like http, but over TLS. The certificate is not verified. */
  https?: string;
  /** Time between checks, 100ms to 1h. Defaults to 5s. */
  interval?: string;
  /** Time limit of a check, 100ms to 1m. Defaults to 2s. */
  timeout?: string;
}

export interface Checked {
  /** What to fix. Empty if the pipeline can run. */
  problems: PipelinesProblem[];
  /** Name of the runtime that connected. */
  runtime: string;
}

export interface Choice {
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
}

export interface Claim {
  /** Whether the caller holds the lock or leads the election. */
  held: boolean;
  /** Name of the current holder. Empty if there is none. */
  holder: string;
  /** Lease of the caller's claim, which the caller must keep alive. Absent if the claim was withdrawn along with its server-granted lease. In a read, the holder's lease. */
  lease?: string;
  /** Fencing token of the caller's claim, whether held or waiting. */
  own_token?: number;
  /** Revision of the key-value store. */
  revision: number;
  since?: string;
  /** Fencing token of the current holder. 0 if there is none. */
  token: number;
  /** Clients queued behind the holder. */
  waiting: string[];
}

export interface ClaimList {
  /** Locks or elections that are currently held. */
  claims: NamedClaim[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface Client {
  /** Client address, without a port for an HTTP client. */
  address: string;
  /** Name that an AMQP client has given its connection, up to 256 bytes. */
  connection_name?: string;
  /** Open connections of an HTTP client. Absent for an entry that is one connection. */
  connections?: number;
  /** Listener of the connection: native, http, etcd, consul, grpc, nats, amqp or amqp-management. */
  door: string;
  /** User name, or anonymous. */
  name: string;
  /** Node to which the client is connected. */
  node: string;
  /** When the client connected. */
  since: string;
  /** Virtual host that an AMQP connection has opened. */
  vhost?: string;
  /** Long polls, event streams and blocking queries of an HTTP client. */
  waiting?: number;
}

export interface ClientList {
  /** Clients, up to 1,000 per node and listener unless all is set. */
  clients: Client[];
  /** Temporarily blocked clients. */
  refused: RefusedClient[];
  /** True if clients were left out. The parameter all lists them. */
  truncated?: boolean;
}

export interface CloneRequest {
  /** Reason for the change. */
  comment?: string;
  /** Save the items as drafts instead of publishing them. */
  draft?: boolean;
  /** Report the changes without applying them. */
  dry_run?: boolean;
  /** Copy even if that replaces another user's draft or breaks a reference. This is audited. */
  force?: boolean;
  /** Area to copy from. */
  from_area: string;
  /** Group to copy from. */
  from_group: string;
  /** Action for items that already exist: fail (default), skip or overwrite. */
  if_exists?: "fail" | "skip" | "overwrite";
  /** Copy only these keys. Omit the field to copy all; an empty list is rejected. */
  keys?: string[];
  /** Area to copy to. */
  to_area: string;
  /** Group to copy to. Defaults to from_group. */
  to_group?: string;
}

export interface Cluster {
  cluster_id: string;
  cluster_version: number;
  hashes?: HashReport;
  leader_id: string;
  nodes: Node[];
  /** Cluster version that finalizing the upgrade would enable; absent if no upgrade waits for that. */
  pending_version?: number;
  quorum: Quorum;
  seen_from: string;
  /** Mode of the cluster. held: a restored copy that does not act on other systems. The last three reject clients. */
  site?: "active" | "held" | "handing_over" | "handed_over" | "replaced";
  streams?: Streams;
  term: number;
}

export interface Command {
  /** Who dispatched it. */
  actor: string;
  /** Select all hosts. */
  all?: boolean;
  /** Select only hosts in this area or below it. */
  area?: string;
  /** For the type command: its arguments. No shell interprets them. */
  args?: string[];
  /** Number of hosts that are timed_out or lost because they have not reported. Their reports will replace these outcomes. */
  assumed?: number;
  /** Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel. */
  batch?: string;
  /** For the type command: a name from the host's allow-list. */
  command?: string;
  /** When it was dispatched. */
  created: string;
  /** Also pass the command and the labels down to attached clusters. */
  deep?: boolean;
  /** How long to wait for offline hosts, up to 72h. By default they fail at once. */
  expire?: string;
  /** When the last host got its outcome. Absent until then. */
  finished?: string;
  /** Select these hosts. */
  hosts?: string[];
  /** ID of the command. */
  id: string;
  /** For a processor: the message body. */
  input?: string;
  /** Select the hosts that have all of these labels. */
  labels?: Record<string, string>;
  /** Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run. */
  max_failed?: number;
  /** Number of hosts by outcome, so far. */
  outcomes: Record<string, number>;
  /** Time limit on each host, 1s to 24h. Defaults to 1m. */
  timeout?: string;
  /** Number of selected hosts. */
  total: number;
  /** Message type of a processor. Defaults to command. */
  type?: string;
}

export interface CommandList {
  /** Commands, newest first, without their input. */
  commands: Command[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface CommandTarget {
  /** Command-line arguments; each is a template. */
  args?: string[];
  /** Working directory of the program. */
  dir?: string;
  /** Environment variables in addition to PATH; the values are templates. Sensitive variables, such as DB_PASSWORD, are hidden like sensitive headers. */
  env?: Record<string, string>;
  /** Path of the program, exactly as listed in scheduling.commands. */
  program: string;
  /** Names of further variables whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay. */
  secret_env?: string[];
  /** Template of the program's standard input. */
  stdin?: string;
}

export interface CompactRequest {
  /** Oldest revision that remains readable. */
  revision: number;
}

export interface Compacted {
  /** Compaction revision. Reads at older revisions are rejected. */
  compact_revision: number;
}

export interface CompareDefinitionsRequest {
  /** Definitions to compare. */
  definitions?: Definition[];
  /** Also find out which of the stored objects are in use. */
  usage?: boolean;
}

export interface Compared {
  /** Configuration key. */
  key: string;
  /** Hash of the left content. */
  left_hash?: string;
  /** Hash of the right content. */
  right_hash?: string;
  /** Result of the comparison: same, differs, left (only on the left) or right (only on the right). */
  status: "same" | "differs" | "left" | "right";
  /** Differences in unified diff format. */
  unified?: string;
}

export interface Comparison {
  /** Result for each key. */
  keys: Compared[];
  /** Whether the two sides are identical. */
  same: boolean;
}

export interface Condition {
  /** Select all keys. */
  all?: boolean;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Comparison operator. */
  is?: "equal" | "not_equal" | "greater" | "less";
  /** Select a single key. */
  key?: string;
  /** Lease ID to compare with, for the lease target. 0 means no lease. */
  lease?: string;
  /** Number to compare with, for all targets except value and lease. */
  number?: number;
  /** Select the keys with this prefix. */
  prefix?: string;
  /** First key of the range (inclusive). */
  start?: string;
  /** Attribute to compare. All numeric attributes of a missing key are 0. */
  target: "version" | "create_revision" | "mod_revision" | "value" | "lease";
  /** Value to compare with, as UTF-8 text, for the value target. */
  text?: string;
  /** Value to compare with, in base64, for the value target. */
  value?: string;
}

export interface ConfigDraftBody {
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content of the draft. */
  content: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Replace the draft even if it is another user's. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export interface ConfigDraftDeletionBody {
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
}

export interface ConfigGrayBody {
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content of the canary release. Required for a new one. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Move the item's draft into the canary release, instead of sending content. */
  draft?: boolean;
  /** Start or widen the canary release even if its content is stale, or if it breaks a reference. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Evaluation order: highest priority first. Defaults to 0 for a new canary release. */
  priority?: number;
  /** Rule that selects the clients. Required for a new canary release. */
  rule?: Rule;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export interface ConfigGroupItem {
  /** Free-text description. */
  description?: string;
  /** Name of the group. */
  name: string;
  /** Groups to include. */
  quotes?: string[];
  /** Require that a second user publishes each change. Without this field, the group keeps its setting. */
  review?: boolean;
}

export interface ConfigGroupPutBody {
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Groups to include. A key that this group lacks is taken from the first included group that has it. */
  quotes?: string[];
  /** Require that a change is published by a user other than its last author. If omitted, the group keeps its setting. */
  review?: boolean;
  /** In the response to a change: what keeps the group's changes from being published. */
  warnings?: string[];
}

export interface ConfigItem {
  /** Area of the item, if group is set. Default: the area named default. */
  area?: string;
  /** Comment of the release, if the content changes. */
  comment?: string;
  /** Content to publish. For a secret, (hidden) keeps the stored one. */
  content?: string;
  /** Content type. Defaults to the current one, or else to that of the key's extension. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Free-text description. */
  description?: string;
  /** Configuration group, such as an application name. */
  group?: string;
  /** Key of the item, in place of name. */
  key?: string;
  /** AREA/GROUP/KEY, or only the key if group is set. */
  name?: string;
  /** Reject changes of the content, except by a manifest. */
  read_only?: boolean;
  /** JSON Schema, as text, that the content must match. */
  schema?: string;
  /** Encrypt the content. Without this field, a secret stays one, and a new item is secret if it overrides a secret or replaces a deleted one. */
  secret?: boolean;
}

export interface ConfigPublishBody {
  /** Schedule the release for this time (RFC 3339) instead of publishing immediately. */
  at?: string;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content to publish instead of the draft. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Publish even if that undoes a later release or breaks a reference. With at: schedule even a stale draft, and replace a scheduled release. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export interface ConfigRollbackBody {
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Publish even if that breaks a reference, or an item that refers to this one. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Number of the release to restore. */
  number: number;
}

export interface ConfigScopePutBody {
  /** Area assigned to matching clients. */
  area: string;
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Evaluation order: highest priority first, then by name. */
  priority?: number;
  /** Rule that selects the clients of the scope. */
  rule: Rule;
}

export interface ConfigSettingsBody {
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Reject all changes to the item's content. */
  read_only?: boolean;
  /** JSON Schema, as text, that the content must match. An empty string removes the schema. */
  schema?: string;
}

export interface Consumer {
  /** Client addresses of the consumer, where known. Maximum 10. */
  addresses?: string[];
  /** Number of AMQP consumers with this name. */
  amqp?: number;
  /** The individual consumers with this name. One that has left is absent, even if its messages are still unacknowledged. */
  clients?: ConsumerClient[];
  /** Consumer group. Empty for the default group. */
  group: string;
  /** Name that the consumer sends as member. Empty for consumers without a name. */
  name: string;
  /** Nodes to which the consumer is connected. */
  nodes?: string[];
  /** Messages that the consumer has received and not yet acknowledged. */
  unacknowledged: number;
  /** Receive requests that are waiting for messages. */
  waiting: number;
}

export interface ConsumerClient {
  /** Remote address of the client, or the host of a webhook. Absent if the consumer runs in the server's process, or the address is unknown. */
  address?: string;
  /** Node to which the client is connected. Empty if unknown. */
  node: string;
  /** Protocol: http (REST and the Python and TypeScript SDKs), native (the Go SDK and the CLI), grpc, amqp, mqtt, nats, webhook or pipeline. */
  protocol: string;
  /** Messages that this client has received and not yet acknowledged. */
  unacknowledged: number;
}

export interface ConsumerList {
  /** Consumers, sorted by group and name. Maximum 1,000. */
  consumers: Consumer[];
  /** The list is incomplete: there are more than 1,000 consumers and all is not set, or more than 100,000 unacknowledged messages. */
  truncated?: boolean;
  /** Nodes that did not respond. Their idle consumers are missing from the list. */
  unreachable?: string[];
}

export interface Content {
  /** Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are. */
  escapes?: boolean;
  /** Whether the content has references that end in |json. In a content without this flag, they are text. */
  filters?: boolean;
  /** SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one. */
  hash: string;
  /** Whether the content references other items. */
  references?: boolean;
  /** Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets. */
  secret?: boolean;
  /** Size of the content, in bytes. */
  size: number;
  /** Content type: text, json, yaml, toml or properties. */
  type: string;
}

export interface ContentPart {
  bytes: number;
  from?: string;
  next?: string;
}

export interface Copied {
  /** Number of keys written. */
  copied: number;
  /** Number of destination keys that already existed and were skipped or replaced. */
  existing: number;
  /** Dry run only: the first destination keys that already exist. */
  existing_keys?: string[];
  /** Dry run only: the first destination keys. */
  keys?: string[];
  /** Revision of the key-value store that the response reflects. */
  revision: number;
  stale?: Lag;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface CopyRequest {
  /** Return the number of keys that would be written, and the first of them, without changing anything. */
  dry_run?: boolean;
  /** Source key, or source folder with a trailing slash. */
  from: string;
  /** Action for destination keys that already exist. Defaults to refuse. Skipped keys are not moved. */
  if_exists?: "refuse" | "skip" | "replace";
  /** Apply only if no source or replaced key has changed after this revision, such as the revision of a dry run. */
  if_unchanged_since?: number;
  /** Delete the source keys. */
  move?: boolean;
  /** Destination name. It must end with a slash if and only if from does. */
  to: string;
}

export interface CountBody {
  /** Number of IDs; equivalent to the query parameter count. */
  count?: number;
}

export interface Counts {
  /** Bad records: sent to on_error, skipped, or blocking the pipeline. */
  errors: number;
  /** Records that steps dropped. */
  filtered: number;
  /** Unchanged records that were dropped because they would have returned to a topic or queue that they had passed. */
  looped?: number;
  /** Records read from the source. */
  read: number;
  /** Records written to the sink. */
  written: number;
}

export interface CreateRequest {
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind. */
  kind?: string;
  /** Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them. */
  name?: string;
  /** Options for the chosen kind. */
  options?: Options;
}

export interface CreateTokenRequest {
  /** Label that describes the token's purpose. */
  name?: string;
  /** Rules that restrict the token, at least one. Default: all permissions of its user. */
  rules?: string[];
  /** Lifetime of the token. Default: no expiry. For a user who logs in through single sign-on, the default and the maximum are 30 days. It ends with the token or key that creates it, unless the caller is an administrator of the user and at most one of them uses single sign-on. */
  ttl?: string;
  /** User whose permissions the token has. Default: the caller. */
  user?: string;
}

export interface Credential {
  /** Secret or configuration item that holds the text, as AREA/GROUP/KEY. */
  secret?: string;
  /** The text itself. Responses show confidential parts as (hidden). */
  value?: string;
}

export interface DatabaseSink {
  /** Table to write to. Defaults to the table that a change comes from. */
  table?: string;
  /** CA certificates and client certificate. */
  tls?: DatabaseTLS;
  /** Connection URL. */
  url: Credential;
}

export interface DatabaseSource {
  /** Columns to leave out, as TABLE.COLUMN or SCHEMA.TABLE.COLUMN, where * matches any characters. */
  exclude_columns?: string[];
  /** Tables that the patterns in tables leave out, as TABLE in any schema or SCHEMA.TABLE, where * matches any characters. */
  exclude_tables?: string[];
  /** Tables to read, as TABLE or SCHEMA.TABLE, where * matches any characters. Each needs a primary key. */
  tables: string[];
  /** CA certificates and client certificate. */
  tls?: DatabaseTLS;
  /** Connection URL, such as postgres://user:password@host/database or mysql://user:password@host/database. */
  url: Credential;
}

export interface DatabaseTLS {
  /** CA certificates in PEM that the server's certificate is verified with. */
  ca?: Credential;
  /** Client certificate in PEM, followed by any intermediate certificates. Requires key. */
  cert?: Credential;
  /** Private key of the client certificate in PEM, without a passphrase. */
  key?: Credential;
}

export interface Death {
  /** Reason why the message became a dead letter, as free text. */
  reason: string;
  /** Time at which the message became a dead letter. */
  time: string;
}

export interface DecodeRequest {
  /** The ID to decode. */
  id: string;
  /** Kind of the ID, if no generator is named. */
  kind?: string;
  /** Name of the generator that produced the ID. */
  name?: string;
  /** Options for the kind, if no generator is named. */
  options?: Options;
}

export interface Decoded {
  kind: string;
  parts: Part[];
  time?: string;
  warning?: string;
}

export interface Defined {
  /** Area of the service. */
  area: string;
  /** Load-balancing hint for clients. Default: weighted. */
  balance?: "weighted" | "round_robin" | "least_busy" | "hash";
  /** Default health check for instances that register without one. */
  check?: Check;
  /** Description of the service, up to 256 bytes. */
  description?: string;
  /** Service name. */
  name: string;
  /** Person or team that owns the service. */
  owner?: string;
  /** Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled. */
  protect?: number;
  /** Store revision of the last change. */
  revision: number;
}

export interface Definition {
  /** An object with the arguments as declared. */
  arguments?: unknown;
  /** Whether the exchange or queue is deleted after its last use. */
  auto_delete?: boolean;
  /** Destination of a binding. */
  destination?: string;
  /** Whether the exchange or queue was declared durable. */
  durable?: boolean;
  /** Whether the exchange receives messages only from other exchanges. */
  internal?: boolean;
  /** Key of a binding. */
  key?: string;
  /** Kind of object. */
  kind: "exchange" | "queue" | "binding";
  /** Name of the exchange or queue, or the source exchange of a binding. */
  name: string;
  /** An object with arguments that override the declared ones, and that a redeclaration does not repeat. */
  policy?: unknown;
  /** Whether the destination is an exchange instead of a queue. */
  to_exchange?: boolean;
  /** Type of an exchange. */
  type?: string;
}

export interface DefinitionStatus {
  /** Whether a client has consumed from a queue, or polled it, since its import. */
  consumed?: boolean;
  /** Number of a queue's AMQP consumers. */
  consumers?: number;
  /** Size of the bodies that a queue's limits still allow, in bytes. */
  free_bytes?: number;
  /** Number of messages that a queue's limits still allow. */
  free_messages?: number;
  /** Whether a client has declared or used the object, or messages depend on it. Only with usage. */
  in_use?: boolean;
  /** Why the definition conflicts or is unsupported. */
  reason?: string;
  /** Number of messages to import next into a queue, up to 256. That many of any size fit, except that a single one may be too large. */
  room?: number;
  /** An outdated object has the same declaration, but not the same policy. */
  state: "missing" | "equal" | "outdated" | "conflicting" | "unsupported";
}

export interface DefinitionsFile {
  /** Content of the file. */
  definitions: unknown;
  /** Number of topics, queues, bindings and queue settings that were not declared as in AMQP, and that the file cannot express. */
  omitted?: number;
}

export interface DefinitionsImported {
  /** Number of objects that were created or updated. */
  changed: number;
  /** What was left out or has another effect than in RabbitMQ. */
  warnings?: string[];
}

export interface DeleteAnswer {
  /** Number of keys deleted. */
  deleted: number;
  /** Deleted keys, if requested. */
  prev?: Key[];
}

export interface DeleteOperation {
  /** Select all keys. */
  all?: boolean;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Select a single key. */
  key?: string;
  /** Select the keys with this prefix. */
  prefix?: string;
  /** Return the deleted keys. */
  prev?: boolean;
  /** First key of the range (inclusive). */
  start?: string;
}

export interface Deleted {
  /** Store revision of the deletion. */
  revision: number;
  /** Configuration items whose references to the area now reach clients as text. */
  warning?: string;
}

export interface DeletedKey {
  /** Whether the key existed. */
  deleted: boolean;
  /** Name of the key. */
  key: string;
  /** Mod revision of the deleted version. 0 if the key did not exist. */
  prev_revision: number;
  /** Revision of the key-value store. */
  revision: number;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface DeletedKeys {
  /** Number of keys deleted, or matched in a dry run. */
  deleted: number;
  /** Dry run only: the first 20 matching keys. */
  keys?: KeyVersion[];
  /** Revision of the key-value store. */
  revision: number;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface Demand {
  /** Messages that wait in their queues, including unacknowledged ones. */
  backlog: number;
  /** Tasks that have work. */
  tasks: number;
}

export interface Dependency {
  /** Area of the upstream job. Defaults to this job's area. */
  area?: string;
  /** Name of the upstream job. */
  job: string;
  /** Required outcome of the upstream job. Default success. */
  on?: "success" | "failure" | "end";
}

export interface Deregistered {
  /** Number of instances that were deregistered. */
  instances: number;
}

export interface Device {
  /** Code to send when waiting for the login to complete. */
  device_code: string;
  /** Interval at which the provider is polled, in seconds. */
  interval: number;
  /** When the code expires. */
  until: string;
  /** Code that the user enters. */
  user_code: string;
  /** URL at which the user enters the code. */
  verification_uri: string;
  /** Verification URL with the user code included. */
  verification_uri_complete?: string;
}

export interface DeviceRequest {
  /** The device_code returned when the login started. */
  device_code: string;
  /** The interval that was last returned, in seconds. Default: 5. More than 60 is taken as 60. */
  interval?: number;
}

export interface DeviceSession {
  /** Interval to send with the next request, in seconds. It grows if the provider asks for that. */
  interval?: number;
  /** Whether the code has yet to be entered. */
  pending?: boolean;
  /** Path on this server to which the browser is redirected. */
  return?: string;
  /** The user's roles. */
  roles?: string[];
  /** Session token. Send it as Authorization: Bearer TOKEN. */
  token: string;
  /** When the session expires. */
  until: string;
  /** User name. */
  user: string;
}

export interface Diff {
  /** Whether both sides are known to have the same type and content. Secrets are compared only for a caller who may read them. */
  equal: boolean;
  /** Old side of the diff. */
  from: string;
  /** New side of the diff. */
  to: string;
  /** Differences in unified diff format. */
  unified: string;
}

export interface Difference {
  /** The key at the older revision. Absent if it did not exist. */
  from?: Key;
  /** Name of the key. */
  key: string;
  /** The key at the newer revision. Absent if it did not exist. */
  to?: Key;
}

export interface Differences {
  /** Keys that differ, in byte order. */
  differences: Difference[];
  /** Whether more differences exist. To continue, set start to just after the last key. */
  more: boolean;
  /** Revision of the key-value store. */
  revision: number;
}

export interface Disk {
  free_bytes: number;
  full: boolean;
  reason?: string;
  reserve_bytes: number;
}

export interface DiskItem {
  /** Size on this node, in bytes. A message that several queues share counts for each of them. */
  bytes: number;
  /** Kind of data. keys includes their history, and traces includes logs. free_pages is unused space in the state file, other is the rest of the data directory, and outside is the rest of the file system. */
  kind: "queue" | "topic" | "event_log" | "stream" | "keys" | "traces" | "packages" | "raft_log" | "free_pages" | "other" | "outside";
  /** Name of the queue, topic, event log or stream. Omitted for the sum of those that are not listed. */
  name?: string;
}

export interface DiskUsage {
  /** Free space on the file system, in bytes. */
  free_bytes: number;
  /** What uses the disk, largest first. */
  items: DiskItem[];
  /** ID of the node. */
  node: string;
  /** Size of the file system, in bytes. */
  total_bytes: number;
}

export interface DispatchRequest {
  /** Select all hosts. */
  all?: boolean;
  /** Select only hosts in this area or below it. */
  area?: string;
  /** For the type command: its arguments. No shell interprets them. */
  args?: string[];
  /** Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel. */
  batch?: string;
  /** For the type command: a name from the host's allow-list. */
  command?: string;
  /** Also pass the command and the labels down to attached clusters. */
  deep?: boolean;
  /** How long to wait for offline hosts, up to 72h. By default they fail at once. */
  expire?: string;
  /** Select these hosts. */
  hosts?: string[];
  /** For a processor: the message body. */
  input?: string;
  /** Deduplication key. While the caller's command with this key is stored, it is returned and nothing runs again. Reusing the key for another message is rejected. */
  key?: string;
  /** Select the hosts that have all of these labels. */
  labels?: Record<string, string>;
  /** Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run. */
  max_failed?: number;
  /** Time limit on each host, 1s to 24h. Defaults to 1m. */
  timeout?: string;
  /** Message type of a processor. Defaults to command. */
  type?: string;
}

export interface Done {
  leader_id: string;
}

export interface DoneRun {
  /** Outcome of the run. Use killed if the worker was asked to cancel it, timed_out if it stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded. */
  outcome?: "succeeded" | "failed" | "killed" | "timed_out" | "lost";
  /** Output of the run. The run keeps the first 32 KiB; send more as log. */
  output?: string;
  /** ID of the run. */
  run: string;
  /** Exit status or a similar result code. */
  status?: number;
  /** Fencing token of the attempt. */
  token: number;
}

export interface Draft {
  /** Author of the change, as listener:principal. */
  actor: string;
  /** Release that the draft is based on. 0 if there was none. */
  base: number;
  /** Reason for the change. */
  comment?: string;
  /** Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are. */
  escapes?: boolean;
  /** Whether the content has references that end in |json. In a content without this flag, they are text. */
  filters?: boolean;
  /** SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one. */
  hash: string;
  /** Whether the content references other items. */
  references?: boolean;
  /** Store revision of the change. */
  revision: number;
  /** Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets. */
  secret?: boolean;
  /** Size of the content, in bytes. */
  size: number;
  /** Time of the change (RFC 3339). */
  time: string;
  /** Content type: text, json, yaml, toml or properties. */
  type: string;
}

export interface DraftList {
  /** Drafts, sorted by area, group and key. Maximum 100. */
  drafts: WaitingDraft[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface DraftOf {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Expected revision of the item. A mismatch is rejected, so that unreviewed changes are never published. */
  revision: number;
}

export interface Drops {
  /** Number of dropped messages and dead letters for each reason that has occurred. */
  by_reason: Record<string, number>;
  /** Time of the last drop. */
  last: string;
  /** Reason for the last drop: queue_full, expired, dead_letters_off, dead_letter_limit, dead_letter_retention, dead_letter_unrouted, purged, cancelled, seek, replayed, stream_limit or filtered. */
  last_reason: string;
}

export interface DueTime {
  /** Scheduled time, in the schedule's time zone. */
  at: string;
  /** Whether a clock change shifted the time. */
  moved?: boolean;
}

export interface Edit {
  /** Who set the override, as listener:name. */
  actor?: string;
  /** Area of the service. */
  area: string;
  /** Drain the instance: it gets no new requests and finishes those in progress. */
  drain?: boolean;
  /** Instance ID, or address:port. */
  id: string;
  /** Metadata keys to set; an empty value removes the key. */
  metadata?: Record<string, string>;
  /** Take the instance offline, so that it gets no requests. */
  offline?: boolean;
  /** Failover priority: requests go only to the lowest number that has healthy instances. Default: 0. */
  priority?: number;
  /** Reason for the override. */
  reason?: string;
  /** Store revision of the override. */
  revision?: number;
  /** Service name. */
  service: string;
  /** When the override was set. */
  updated?: string;
  /** Weight that replaces the registered weight. */
  weight?: number;
}

export interface Effective {
  /** The requested area, or the area of the matching scope. */
  area: string;
  /** False if the client already has this hash. No values are returned in that case. */
  changed: boolean;
  /** Name of the group. */
  group: string;
  /** Hash of the effective configuration. It changes if and only if a value changes. */
  hash: string;
  /** In a multipart stream: the number of this message within the update, starting at 1. */
  part?: number;
  /** In a multipart stream: the number of messages in the update. */
  parts?: number;
  /** Store revision of the last change to any item, group, scope or area, whether or not it affected this client. */
  revision: number;
  /** With explain: keys that the client does not receive because they are hidden or not published for it. */
  unseen?: Unseen[];
  /** Values, sorted by key. */
  values?: Value[];
  /** Secret keys that the caller has no permission to read. */
  withheld?: string[];
}

export interface Email {
  /** Runs to send. output (default): those that have any. failure: those that failed, timed out or were lost. */
  on?: "output" | "failure" | "always";
  /** Up to 20 comma-separated addresses. */
  to: string;
}

export interface EnableRequest {
  /** Password for user root, if that user does not exist yet. */
  password?: string;
}

export interface EventLogGap {
  /** First moment. */
  from: string;
  /** Last moment. */
  to: string;
  /** Topic of the event log; absent if the gap may be of any log. */
  topic?: string;
}

export interface EventLogStatus {
  /** Topics of the event logs that are behind; at most 5. */
  behind?: string[];
  /** Why an event log cannot be read. */
  error?: string;
  /** Whether an event log had messages or deletions that were not uploaded, and no full backup has followed yet. */
  gap: boolean;
  /** How far the slowest event log is behind; 0s while all keep up. */
  lag: string;
}

export interface Exchange {
  /** An object with the arguments as declared. */
  arguments?: unknown;
  /** Whether it is deleted with its last binding. */
  auto_delete?: boolean;
  /** Whether it was declared durable. Every exchange is replicated and survives restarts. */
  durable?: boolean;
  /** Whether it receives messages only from other exchanges. */
  internal?: boolean;
  /** Name of the policy that applies to it. */
  policy_name?: string;
  /** Exchange type: direct, fanout, topic, headers or x-delayed-message. */
  type: string;
}

export interface ExplainRequest {
  /** Rules, such as allow read,write key/app/* */
  rules: string[];
}

export interface Explanation {
  /** The actions: read, watch, write, delete, draft, publish, consume and admin. read includes watch, and write includes delete, draft, publish and consume. */
  actions?: string[];
  /** The area that the rule names. It also applies to that area's descendants. */
  area?: string;
  /** Whether the rule denies. */
  deny?: boolean;
  /** The first name after the range. */
  end?: string;
  /** Why the rule is invalid. The other fields are then empty. */
  error?: string;
  /** The networks to which the rule is limited. */
  from?: string[];
  /** The kind of resource, or * for all. */
  kind?: string;
  /** Which names the rule covers: all, name, prefix, range, or filter for an MQTT topic filter. */
  match?: string;
  /** The name, the prefix, the filter, or the start of the range. */
  name?: string;
  /** The listeners to which the rule is limited. */
  via?: string[];
  /** Why the rule probably matches nothing, with the likely correction. */
  warning?: string;
}

export interface Explanations {
  /** One item for each rule of the request. */
  rules: Explanation[];
}

export interface ExportedManifest {
  /** The definitions, as the body of a request to apply them. */
  manifest: ManifestManifest;
  /** What was left out, and why. */
  notes?: string[];
}

export interface Facts {
  /** Address under which the host's apps are registered in discovery. */
  address?: string;
  /** Version of the agent. */
  agent_version?: string;
  /** Architecture, as Go names it: amd64, arm64. */
  arch?: string;
  /** Number of logical processors. */
  cpus?: number;
  /** Name and version of the distribution. */
  distribution?: string;
  /** Name that the operating system reports. */
  hostname?: string;
  /** Kernel version. */
  kernel?: string;
  /** Size of the main memory. */
  memory_bytes?: number;
  /** Operating system, as Go names it: linux. */
  os?: string;
}

export interface Failure {
  /** What failed, and why. */
  message: string;
  /** When the step began to fail. */
  since: string;
  /** The step, such as listing, log, full_backup, read_back, packages, pruning or promotion_marker. */
  step: string;
}

export interface Fence {
  /** Number of the batch, above that of the one before. A retry has the same number. */
  batch: number;
  /** How far the source has been copied after this batch. By default the position stays. */
  position?: string;
  /** Kind of source: etcd, consul, rabbitmq or nats. */
  system: string;
  /** Fencing token from the beginning of the migration. */
  token: number;
}

export interface FieldChange {
  /** New value, in the same form. */
  after?: string;
  /** Old value as JSON, shortened if it is long. Absent if the field was not set. */
  before?: string;
  /** Path of the field, such as target.http.url or steps[1].filter. */
  path: string;
}

export interface Figures {
  /** Estimated number of spans. */
  count: number;
  /** Estimated number of failed spans. */
  errors: number;
  /** Median duration. */
  p50: string;
  /** 95th percentile of the duration. */
  p95: string;
  /** 99th percentile of the duration. */
  p99: string;
}

export interface File {
  /** File size in bytes. */
  bytes: number;
  /** Why the file cannot be read. */
  error?: string;
  /** Manifest of the backup. */
  manifest: Manifest;
  /** File name. */
  name: string;
}

export interface FileMove {
  /** How long a file must be unchanged before it is read, 1s to 1h. Default: 10s. */
  settle?: string;
  /** Directory for the files that have been read, relative to the runtime's directory and on the same file system. */
  to: string;
}

export interface FileSink {
  /** What a line holds: the whole CloudEvent with its id (the default), or only its data. */
  content?: "event" | "data";
  /** File to append to, relative to the runtime's directory. */
  path: string;
}

export interface FileSource {
  /** Field separator of CSV files. By default the header line decides. */
  delimiter?: string;
  /** Patterns of files to leave out. One without a slash is compared with a file's name, and any other with its path. */
  exclude?: string[];
  /** Format of the files. By default their extension decides. */
  format?: "lines" | "jsonl" | "csv";
  /** Reads each file once it is complete, and moves it away after the commit of its last record. */
  move?: FileMove;
  /** Joins lines into one record, such as those of a stack trace. */
  multiline?: Multiline;
  /** File or glob pattern, relative to the runtime's directory. */
  path: string;
}

export interface Finalized {
  /** Cluster version now. */
  cluster_version: number;
  /** Cluster version before the request. */
  previous_version: number;
}

export interface FolderStep {
  /** Changes after the requested revision. */
  events?: KeyEvent[];
  /** Existing keys, if the request had no revision. */
  existing?: KeyVersion[];
  /** Revision to pass in the next request. */
  revision: number;
}

export interface Found {
  /** Kind of the resource, such as keys. */
  kind: string;
  /** Link to the resource's page. */
  link: string;
  /** Name of the resource. */
  name: string;
  /** Excerpt of the content that contains the search terms. */
  snippet?: string;
  /** Location of the resource, if its name does not include it. */
  where?: string;
}

export interface Generator {
  /** When the generator was created, in RFC 3339. */
  created: string;
  /** Store revision at which the generator was created. */
  created_revision: number;
  /** Description of the generator. */
  description?: string;
  /** Numeric identifier of the generator: durable, unique and never reused. */
  element: number;
  /** Kind of IDs that the generator produces. */
  kind: string;
  /** Generator name. */
  name: string;
  /** Only when one generator with a counter is read: its next number. For a segment, the first number that no node or client has leased. */
  next?: string;
  /** The generator's options, with defaults filled in. */
  options: Options;
  /** Store revision at which the generator was last changed. */
  updated_revision: number;
  /** Set if it waits after a restore, if its time bits run out within ten years, or if it has Sonyflake's split of bits. The response that creates it also warns of options that may surprise later. */
  warning?: string;
}

export interface GeneratorList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Generators, sorted by name. */
  generators: Generator[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface GrantRequest {
  /** Lease ID, from 1 to 9223372036854775807. If omitted, the server chooses one. */
  id?: string;
  /** Time to live, from 1s to 9000000000s. */
  ttl: string;
}

export interface Graph {
  /** Dependencies between the jobs. */
  edges: GraphEdge[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Jobs that have dependencies or dependants, in topological order. */
  jobs: GraphJob[];
}

export interface GraphEdge {
  /** Upstream job. */
  from: JobName;
  /** Whether the dependency has been met since the downstream job last ran. */
  met?: boolean;
  /** Required outcome of the upstream job. */
  on: "success" | "failure" | "end";
  /** Downstream job. */
  to: JobName;
}

export interface GraphJob {
  /** Name of the area. */
  area: string;
  /** Name of the job. */
  name: string;
  /** Current state of the job. */
  state: JobState;
}

export interface Gray {
  /** Author of the change, as listener:principal. */
  actor: string;
  /** Reason for the change. */
  comment?: string;
  /** Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are. */
  escapes?: boolean;
  /** Whether the content has references that end in |json. In a content without this flag, they are text. */
  filters?: boolean;
  /** SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one. */
  hash: string;
  /** Name of the canary (gray) release, unique within the item. */
  name: string;
  /** Evaluation order: highest priority first, then by name. */
  priority: number;
  /** Whether the content references other items. */
  references?: boolean;
  /** Store revision of the change. */
  revision: number;
  /** Rule that selects the clients of the canary release. */
  rule: Rule;
  /** Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets. */
  secret?: boolean;
  /** Size of the content, in bytes. */
  size: number;
  /** Time of the change (RFC 3339). */
  time: string;
  /** Content type: text, json, yaml, toml or properties. */
  type: string;
}

export interface Group {
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Apply only if the group's settings are at this revision. 0 requires that there are none. */
  if_revision?: number;
  /** Name of the group. */
  name: string;
  /** Fail if the group already has settings. */
  new?: boolean;
  /** Groups to include. A key that this group lacks is taken from the first included group that has it. */
  quotes?: string[];
  /** Require that a change is published by a user other than its last author. If omitted, the group keeps its setting. */
  review?: boolean;
  /** In the response to a change: what keeps the group's changes from being published. */
  warnings?: string[];
}

export interface GroupCount {
  /** Areas in which the group has items. */
  areas: string[];
  /** Free-text description. */
  description?: string;
  /** Number of items with a draft. */
  drafts: number;
  /** Number of items with canary releases. */
  gray: number;
  /** Number of items. */
  items: number;
  /** Name of the group. */
  name: string;
  /** Groups that this group includes. */
  quotes?: string[];
  /** Whether a change must be published by a user other than its author. */
  review?: boolean;
  /** Number of items with a scheduled release. */
  scheduled: number;
}

export interface GroupList {
  /** Groups that have settings. */
  groups: Group[];
}

export interface HTTPSink {
  /** Send each batch as one request in the CloudEvents batch format, instead of one request for each record. */
  batch?: boolean;
  /** Concurrent requests of each task, 1 (the default) to 64. Each key keeps its order. */
  concurrency?: number;
  /** Additional request headers. */
  headers?: Record<string, Credential>;
  /** Maximum requests per minute of the whole pipeline. Default 0 (no limit). */
  rate?: number;
  /** Standard Webhooks signing key. */
  secret?: Credential;
  /** Time limit of a request, 100ms to 10m. Defaults to 30s. */
  timeout?: string;
  /** Also send records of one key concurrently. Requires a concurrency above 1. */
  unordered?: boolean;
  /** URL to post to. */
  url: Credential;
}

export interface HTTPTarget {
  /** Addresses (host:port) that routing chooses from, replacing the host in url. */
  addresses?: string[];
  /** Template of the request body. Defaults to the run's parameters as JSON. */
  body?: string;
  /** Text that the response must contain. */
  contains?: string;
  /** Request headers; the values are templates. Responses show the values of sensitive headers, such as Authorization, X-Api-Key or Shop-Token, as (hidden); sending (hidden) keeps the stored value. */
  headers?: Record<string, string>;
  /** HTTP method. Default POST. */
  method?: string;
  /** Maximum redirects to follow. Default 0: a redirect is treated as the final response. */
  redirects?: number;
  /** Key for the signature in the webhook-signature header (standardwebhooks.com). Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay. */
  secret_headers?: string[];
  /** Service to look up through discovery, in the job's area. */
  service?: string;
  /** Status codes that count as success, such as 200 or 2xx. Default 2xx. */
  success?: string[];
  /** URL template. With service, use the service name as the host: http://orders/close. */
  url: string;
}

export interface HandoverRequest {
  /** With undo: serve again although the store cannot be reached. The standby must not be promoted. */
  force?: boolean;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Serve again, unless the standby was promoted. */
  undo?: boolean;
}

export interface HashReport {
  at: string;
  content?: ContentPart;
  equal: boolean;
  index: number;
  leader_id: string;
  nodes: NodeHash[];
}

export interface HashRequest {
  content?: boolean;
}

export interface HeartbeatAnswer {
  /** Number of instances that the heartbeat keeps alive. */
  instances: number;
  /** Time after which to send the next heartbeat. */
  interval: string;
}

export interface Held {
  /** Name of an election. */
  election?: string;
  /** Key whose create revision is the fencing token. */
  key?: string;
  /** Name of a lock. */
  lock?: string;
  /** Fencing token returned by the lock or election. */
  token: number;
}

export interface History {
  /** Columns of equal length: time in Unix seconds, and one per series. null means that there was nothing to measure. */
  series: Record<string, (number | null)[]>;
  /** Interval between points, in seconds. */
  step_seconds: number;
}

export interface HistoryList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Releases, newest first. */
  releases: Release[];
}

export interface Holder {
  /** Time remaining until the message can be redelivered. 0s for an AMQP consumer, which has no deadline. */
  left: string;
  /** Name of the consumer. */
  member?: string;
  /** Whether the consumer requested a retry. The message is redelivered when the remaining time has passed. */
  resting?: boolean;
  /** Time at which the consumer received the message. */
  since: string;
}

export interface HookRun {
  /** Explanation of an outcome other than ok. */
  error?: string;
  /** When its outcome was recorded. */
  finished?: string;
  /** Host that was chosen for it. */
  host?: string;
  /** Last 4 KiB of its output, with secrets hidden. The app's log on the host has all of it. */
  output?: string;
  /** When it was sent to the host. */
  started?: string;
  /** Progress or outcome. A lost command may have taken effect; a skipped one did not begin. */
  state: "queued" | "running" | "ok" | "failed" | "timed_out" | "lost" | "skipped";
}

export interface HookSpec {
  /** Program and arguments. It runs with the package, environment and user of the new release. */
  command: string[];
  /** Time limit, 1s to 24h. Defaults to 10m. */
  timeout?: string;
}

export interface Host {
  /** Area. */
  area: string;
  /** True for an attached child cluster. */
  cluster?: boolean;
  /** When the host enrolled. */
  enrolled: string;
  /** What the agent reports about the machine. */
  facts: Facts;
  /** Hash of the machine ID and DMI UUID. */
  hardware: string;
  /** The last 100 changes, newest first. Only when one host is requested. */
  history?: HostEvent[];
  /** Labels, set by the enrolment token or an operator. */
  labels?: Record<string, string>;
  /** Last heartbeat that the current leader has seen. */
  last_heartbeat?: string;
  /** Whether the host is in maintenance mode. */
  maintenance?: boolean;
  /** Name, unique in the cluster. */
  name: string;
  /** Whether heartbeats arrive. */
  online: boolean;
  /** When the host last went online or offline. */
  since: string;
}

export interface HostEvent {
  /** What happened. */
  event: "enrolled" | "online" | "offline" | "maintenance_on" | "maintenance_off";
  /** When it happened. */
  time: string;
}

export interface HostList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Hosts in the order of their names. */
  hosts: Host[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface HostLog {
  /** Value for the parameter after. */
  cursor?: string;
  /** Why the log could not be read. */
  error?: string;
  /** Name of the host. */
  host: string;
  /** Standard output and standard error, as written. Bytes that are not UTF-8 are replaced. */
  text: string;
}

export interface HostsHostMaintenanceBody {
  /** True to enter maintenance mode, false to leave it. */
  on: boolean;
}

export interface HostsHostUpdateBody {
  /** New area. */
  area?: string;
  /** Labels to add or change. */
  labels?: Record<string, string>;
  /** Names of labels to remove. */
  remove_labels?: string[];
}

export interface HostsInstance {
  /** Name of the host. */
  host: string;
  /** Whether the host is in maintenance mode. */
  maintenance?: boolean;
  /** Reason for the last restart or failure. */
  message?: string;
  /** Whether the host is online. If not, the other fields are its last report. */
  online: boolean;
  /** Process ID. */
  pid?: number;
  /** Port of its service. */
  port?: number;
  /** Number of the release that runs. */
  release?: number;
  /** Number of restarts of this release. */
  restarts?: number;
  /** When the process started. */
  started?: string;
  /** State of the process. */
  state: "pending" | "starting" | "healthy" | "unhealthy" | "crashing" | "stopped";
  /** Number of the release that the host should run. */
  wanted?: number;
}

export interface HostsInviteRequest {
  /** Client port addresses (host:port) that agents dial. Defaults to those of up to three nodes. */
  addresses?: string[];
  /** Area of the hosts that enrol. Defaults to default. */
  area?: string;
  /** Labels of the hosts that enrol. */
  labels?: Record<string, string>;
  /** Lifetime of the token, 1s to 8760h. Defaults to 1h. */
  ttl?: string;
  /** Number of hosts that may enrol with the token, 1 to 5000. Defaults to 1. */
  uses?: number;
}

export interface HostsRelease {
  /** Who made it. */
  actor: string;
  /** The run of its before_release command. */
  before_release?: HookRun;
  /** Version of each configuration item that the definition names. */
  config?: Record<string, number>;
  /** When it was made. */
  created: string;
  /** Why it failed, and on which host. */
  error?: string;
  /** Number of the release, from 1. */
  number: number;
  /** Hosts that were offline or in maintenance when it completed. They follow later. */
  pending?: string[];
  /** Why the release was made. */
  reason?: string;
  /** Definition, with defaults filled in. */
  spec: AppSpec;
  /** Outcome of its rollout. */
  state: "rolling_out" | "completed" | "failed" | "superseded";
}

export interface HostsResult {
  /** For an attached cluster: the results of its hosts. */
  children?: HostsResult[];
  /** Reason for the outcome: unknown_command, not_allowed, unknown_type, processor_down, maintenance, not_started, no_hosts, loop, missed_start or already_succeeded. */
  code?: string;
  /** Explanation of an outcome other than ok, or of the code already_succeeded. */
  error?: string;
  /** Exit status of a command; 128 plus the signal if it was killed. */
  exit_status?: number;
  /** When the outcome was recorded. */
  finished?: string;
  /** Name of the host. */
  host: string;
  /** True if the host's report has replaced an assumed outcome. */
  late?: boolean;
  /** True if stdout and stderr are not the exact output; the output operation returns that. */
  more?: boolean;
  /** When the command was sent to the host. */
  started?: string;
  /** Progress or outcome. */
  state: "queued" | "waiting" | "running" | "ok" | "failed" | "refused" | "offline" | "timed_out" | "lost" | "skipped";
  /** Last 1 KiB of the standard error. */
  stderr?: string;
  /** Last 1 KiB of the standard output, or of the processor's reply. Bytes that are not UTF-8 are replaced. */
  stdout?: string;
}

export interface HostsTarget {
  /** Select all hosts. */
  all?: boolean;
  /** Select only hosts in this area or below it. Defaults to all areas. */
  area?: string;
  /** Arguments of the command; each is a template. No shell interprets them. */
  args?: string[];
  /** Hosts in each batch, such as 3 or 10%. By default all hosts run in parallel. */
  batch?: string;
  /** Whether the job's timeout and concurrency policy apply to the command on each host. If false, only the target's timeout ends the command, and the next run does not wait for it. If unset, an existing job keeps its value, and a new job gets true. */
  bound_to_run?: boolean;
  /** Name of a command in the hosts' allow-lists. */
  command?: string;
  /** Also pass the command and the labels down to attached clusters. */
  deep?: boolean;
  /** How long to wait for offline hosts, up to 72h. By default they fail at once. */
  expire?: string;
  /** Template of the processor's input. Defaults to the run's parameters as JSON. */
  input?: string;
  /** Select the hosts that have all of these labels. */
  labels?: Record<string, string>;
  /** Skip the remaining batches when more than this many hosts have not succeeded. Requires batch. By default all batches run. */
  max_failed?: number;
  /** Select these hosts. */
  names?: string[];
  /** Time limit on each host, 1s to 24h. Defaults to the job's timeout, within these bounds. */
  timeout?: string;
  /** Message type of a processor, in place of command. */
  type?: string;
}

export interface IdList {
  /** The IDs, in increasing order. */
  ids: string[];
}

export interface ImportAccountsRequest {
  /** Roles to delete. */
  delete_roles?: string[];
  /** Users to delete. */
  delete_users?: string[];
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Label that marks the users and roles of this migration. */
  origin: string;
  /** Roles to create or replace. */
  roles?: ImportedRole[];
  /** Users and service accounts to create or replace. */
  users?: ImportedUser[];
}

export interface ImportDefinitionsFileRequest {
  /** Content of the file, in base64. */
  file: string;
  /** Import only into this virtual host, whichever one the file names. */
  vhost?: string;
}

export interface ImportDefinitionsRequest {
  /** Definitions to import or remove. */
  definitions: Definition[];
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Delete the objects, except those in use and exchanges with bindings. */
  remove?: boolean;
}

export interface ImportMessagesRequest {
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Messages in their order, up to mq.max_publish_bytes in total. */
  messages: AMQPMessage[];
  /** Name of an imported queue. */
  queue: string;
}

export interface ImportRequest {
  /** One of load (keys without history), replay (changes with history), leases, open and discard. */
  action: string;
  /** Identifies the migration and the batch. The server sets the position. */
  fence: Fence;
  /** For load, keys in ascending order. For replay, changes in revision order. */
  keys?: ImportedKey[];
  /** For leases: the leases to set. */
  leases?: ImportedLease[];
  /** For load: further batches follow. */
  more?: boolean;
  /** For load, the source's revision. For replay, the last revision that the batch completes. */
  revision?: number;
}

export interface ImportResult {
  /** Number of the batch's keys that were applied. */
  applied: number;
  /** Whether the whole batch was applied. */
  done: boolean;
}

export interface ImportStatus {
  /** Whether the store holds a copy that is neither open nor discarded. */
  active: boolean;
  /** Number of keys, and of claims on locks and elections. */
  keys: number;
  /** Size limit of the store. */
  limit_bytes: number;
  /** Longest key that can be imported. */
  max_key_bytes: number;
  /** Largest value that can be imported. */
  max_value_bytes: number;
  /** Lowest revision that can be loaded without discarding the copy. */
  min_revision: number;
  /** Source revision at which the copy is complete, or 0. */
  revision: number;
}

export interface ImportedGrant {
  /** The permissions and topic permissions, as JSON. */
  patterns: string;
  /** User name. */
  user: string;
  /** Name of the virtual host. */
  vhost: string;
}

export interface ImportedKey {
  /** Revision that created the key. */
  create_revision?: number;
  /** Whether the key is deleted. */
  deleted?: boolean;
  /** Key, in base64. */
  key: string;
  /** ID of the key's lease. An unknown lease is created with a TTL of one second. */
  lease?: string;
  /** Revision of this change. */
  mod_revision?: number;
  /** Value, in base64. */
  value?: string;
  /** Number of puts since the key was created. */
  version?: number;
}

export interface ImportedLease {
  /** Lease ID. */
  id: string;
  /** Time to live in milliseconds. 0 deletes the lease, unless it has keys. */
  ttl_ms: number;
}

export interface ImportedLeases {
  /** Leases in ID order. */
  leases: ImportedLease[];
  /** Whether further leases follow. */
  more: boolean;
}

export interface ImportedRange {
  /** End of the range, as in etcd. */
  end?: string;
  /** First key. */
  key?: string;
  /** etcd's permission type: 0 to read, 1 to write, 2 for both. */
  type: number;
}

export interface ImportedRole {
  /** Set if the role holds a RabbitMQ user's permissions in one virtual host. */
  grant?: ImportedGrant;
  /** Role name. */
  name: string;
  /** The role's etcd permissions, sorted by key and end. */
  ranges?: ImportedRange[];
  /** The role's rules. */
  rules?: string[];
}

export interface ImportedToken {
  /** When the token expires. */
  expires?: string;
  /** SHA-256 of the secret. */
  hash: string;
  /** ID under which the token is listed and revoked. */
  id: string;
}

export interface ImportedUser {
  /** Whether the user needs a rule to open the virtual host /. */
  confined?: boolean;
  /** Description of the user. */
  description?: string;
  /** Password hash of etcd or RabbitMQ. Default: no password. */
  hash?: string;
  /** User name, or service/NAME. */
  name: string;
  /** Networks from which the user may connect. Default: all. */
  networks?: string[];
  /** The user's roles, sorted. */
  roles?: string[];
  /** RabbitMQ's tags, which add their built-in roles. */
  tags?: string[];
  /** An API token that clients send as its bare secret. */
  token?: ImportedToken;
}

export interface Instance {
  /** IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address. */
  addresses?: string[];
  /** Area in which the instance is registered. */
  area: string;
  /** The instance's health checks with their results. */
  check_results?: CheckResult[];
  /** Health checks, up to 64. The worst result determines the instance's status. */
  checks?: Check[];
  /** ID of the client whose heartbeats keep the instance alive. */
  client?: string;
  /** Opaque application data, up to 64 KiB. */
  data?: string;
  /** Keep the instance registered but send it no requests. */
  disabled?: boolean;
  /** Whether an operator is draining the instance, so that it gets no new requests. */
  draining?: boolean;
  /** Operator override, which takes precedence over the registered values. */
  edited?: Edit;
  /** Instance ID, unique within the service and area. Default: the first address and the port. */
  id?: string;
  /** Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes). */
  metadata?: Record<string, string>;
  /** Node that receives the client's heartbeats. */
  node?: string;
  /** Keep the instance until it is deregistered, regardless of its client. Changing it requires a leader, and health checks determine its status. */
  persistent?: boolean;
  /** Main port of the instance. Default: the first entry of ports. */
  port?: number;
  /** Named ports, up to 64. */
  ports?: Port[];
  /** Why the instance is not passing. */
  reason?: string;
  /** When the instance was registered. */
  registered?: string;
  /** Service name, spelled as it was first registered. */
  service: string;
  /** Health status of the instance. */
  status: "passing" | "warning" | "critical";
  /** Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total. */
  tags?: string[];
  /** Token that identifies this registration. */
  token?: string;
  /** Version of the application, such as 1.4.2. */
  version?: string;
  /** Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests. */
  weight?: number;
  /** Zone in which the instance runs; callers in the same zone prefer it. */
  zone?: string;
}

export interface InstanceItem {
  /** IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address. */
  addresses?: string[];
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Health checks, up to 64. The worst result determines the instance's status. */
  checks?: Check[];
  /** Opaque application data, up to 64 KiB. */
  data?: string;
  /** Keep the instance registered but send it no requests. */
  disabled?: boolean;
  /** Instance ID, unique within the service and area. Default: the first address and the port. */
  id?: string;
  /** Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes). */
  metadata?: Record<string, string>;
  /** Must be true, which is the default. An ephemeral instance ends with its client, so no manifest has one. */
  persistent?: boolean;
  /** Main port of the instance. Default: the first entry of ports. */
  port?: number;
  /** Named ports, up to 64. */
  ports?: Port[];
  /** Service name: 1 to 255 letters, digits, . _ - : or $; case-insensitive. */
  service: string;
  /** Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total. */
  tags?: string[];
  /** Version of the application, such as 1.4.2. */
  version?: string;
  /** Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests. */
  weight?: number;
  /** Zone in which the instance runs; callers in the same zone prefer it. */
  zone?: string;
}

export interface Instances {
  /** Area that the instances come from: the requested area or an ancestor. */
  area: string;
  /** Changes whenever the result changes. Pass it as index with wait to block until the next change. */
  index: string;
  /** Instances, sorted by ID; those in the preferred zone come first. */
  instances: Instance[];
  /** Whether the service is below its protection threshold, so that this is the last good list, served for at most 5 minutes. */
  protected?: boolean;
  /** Service name. */
  service: string;
}

export interface Invitation {
  /** The join command as a list: executable and arguments. */
  command?: string[];
  /** When the join token expires. */
  expires?: string;
  /** ID assigned to the new node. */
  id: string;
  /** The join command as a shell command line. */
  line?: string;
  /** Whether the node joins as a read replica. */
  replica?: boolean;
  /** The join token; returned only once. */
  token?: string;
  /** Whether the node has joined. */
  used?: boolean;
}

export interface Invite {
  /** Area of the hosts that enrol. */
  area: string;
  /** When the token expires. */
  expires: string;
  /** ID of the token. */
  id: string;
  /** Labels of the hosts that enrol. */
  labels?: Record<string, string>;
  /** Argument for nekoq agent join. Returned only when the token is created. */
  token?: string;
  /** Number of hosts that may still enrol. */
  uses_left: number;
}

export interface InviteList {
  /** Tokens, without their secrets. */
  invites: Invite[];
}

export interface InviteRequest {
  /** Host name or IP address of the new node, if it cannot determine this itself. */
  host?: string;
  /** ID of the new node. Default: the next free one of n1, n2, … */
  id?: string;
  /** Whether the node joins as a read replica, which does not vote. */
  replica?: boolean;
  /** Lifetime of the join token, from 1m to 720h. Default: 24h. */
  ttl?: string;
}

export interface Item {
  /** Name of the area. */
  area: string;
  /** Revision, time and author of the item's creation. */
  created: Stamp;
  /** Whether the item is deleted. Its history remains readable, and a rollback restores it. */
  deleted?: boolean;
  /** Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted. */
  deletion?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Unpublished draft. */
  draft?: Draft;
  /** Canary (gray) releases in evaluation order. */
  gray?: Gray[];
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it. */
  problems?: string[];
  /** Whether changes to the item's content are rejected. */
  read_only?: boolean;
  /** Currently published release. */
  release?: Release;
  /** Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item. */
  review?: string;
  /** Store revision of the last change. */
  revision: number;
  /** Release scheduled for a later time. */
  scheduled?: Scheduled;
  /** JSON Schema that the content must match. */
  schema?: Content;
  /** Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs. */
  warnings?: StaleWarning[];
}

export interface ItemChange {
  /** What happens to the item. */
  action: "created" | "changed" | "deleted";
  /** The fields that change. Absent once the response has 4 MiB of them. */
  fields?: FieldChange[];
  /** List of the item, such as queues. */
  list: string;
  /** What identifies the item in its list. */
  name: string;
  /** Other sets that list the item. Their next apply may undo the change. */
  other_sets?: string[];
  /** Why the change needs force: what it destroys, with the amounts, or why it may be a mistake. */
  warning?: string;
}

export interface ItemContent {
  /** Name of the area. */
  area: string;
  /** The selected content. */
  content?: string;
  /** Type of the content. */
  content_type?: string;
  /** Revision, time and author of the item's creation. */
  created: Stamp;
  /** Whether the item is deleted. Its history remains readable, and a rollback restores it. */
  deleted?: boolean;
  /** Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted. */
  deletion?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Unpublished draft. */
  draft?: Draft;
  /** Canary (gray) releases in evaluation order. */
  gray?: Gray[];
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it. */
  problems?: string[];
  /** Whether changes to the item's content are rejected. */
  read_only?: boolean;
  /** Currently published release. */
  release?: Release;
  /** Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item. */
  review?: string;
  /** Store revision of the last change. */
  revision: number;
  /** Release scheduled for a later time. */
  scheduled?: Scheduled;
  /** JSON Schema that the content must match. */
  schema?: Content;
  /** Whether the content is secret. Secret content is returned only with reveal. */
  secret?: boolean;
  /** Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs. */
  warnings?: StaleWarning[];
  /** Selector of the returned content, such as release or draft. */
  which?: string;
}

export interface ItemList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Items, sorted by area, group and key. */
  items: Item[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface ItemRelease {
  /** Area of the app. */
  area: string;
  /** Name of the app. */
  name: string;
  /** True if this apply has started it. */
  new?: boolean;
  /** Number of the release. */
  number: number;
}

export interface JetStream {
  /** Name of the NATS cluster. */
  cluster?: string;
  /** Event logs that an external NATS cluster stores. */
  external_logs?: string[];
  /** Free disk space of this node above the reserve. */
  free_disk_bytes: number;
  /** Maximum size of a message with its headers. */
  max_message_bytes: number;
  /** Value of mq.nats.memory_bytes. */
  memory_bytes: number;
  /** IDs of the nodes. */
  nodes: string[];
  /** Number of replicas for a new stream. */
  replicas: number;
  /** Subjects that a stream must not store, each with what uses it. */
  reserved: Record<string, string>;
  /** ID that this node's NATS server announces. */
  server_id: string;
  /** Value of mq.nats.stream_bytes. */
  stream_bytes: number;
}

export interface Job {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends. */
  after?: Dependency[];
  /** Name of the area. */
  area: string;
  /** Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid. */
  concurrency?: "allow" | "forbid" | "replace" | "queue";
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Send the output of runs by email. Requires the smtp settings. */
  email?: Email;
  /** Minimum number of runs retained in the history. Default 100. */
  keep_runs?: number;
  /** Labels for selecting jobs, such as team=shop. */
  labels?: Record<string, string>;
  /** Delay after which a run is reported as late. Default 1m. */
  late_after?: string;
  /** Concurrency limits that the job shares with other jobs. They must exist. */
  limits?: string[];
  /** Handling of missed scheduled times. */
  misfire?: Misfire;
  /** Name of the job. */
  name: string;
  /** Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry. */
  on_lost?: "retry" | "fail";
  /** Default parameters. A single run can override them. */
  params?: Record<string, string>;
  /** With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1. */
  queue_most?: number;
  /** Retry policy for failed runs. */
  retry?: Retry;
  /** Store revision of the last change. */
  revision?: number;
  /** Selection of the worker or host for each run. */
  routing?: Routing;
  /** Schedule of the job. A job with neither schedule nor after runs only on demand. */
  schedule?: Schedule;
  /** Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none. */
  start_within?: string;
  /** Current state of the job. */
  state: JobState;
  /** Action that each run performs. */
  target: Target;
  /** Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout. */
  timeout?: string;
  /** Time of the last change. */
  updated?: string;
  /** Version of the definition, starting at 1. */
  version: number;
  /** Only in the response to a write: why the definition that was sent may not do what its author expects, such as that a busy worker can cost the job a run. */
  warning?: string;
}

export interface JobChange {
  /** Action applied to the job. */
  action: "created" | "changed" | "unchanged" | "deleted";
  /** Name of the area. */
  area: string;
  /** Changes to the job's definition. */
  diff?: Line[];
  /** Whether the diff was left out because the diffs of one response are limited to 12 MiB. */
  diff_omitted?: boolean;
  /** The fields that differ from the stored definition. */
  fields?: FieldChange[];
  /** Name of the job. */
  name: string;
  /** User who takes over a job whose definition is unchanged. */
  new_owner?: string;
  /** Version of the job after the change. */
  version?: number;
  /** Why the job may not do what its author expects: the years of a Quartz expression have passed, its new at has passed, or a busy worker can cost it a run. */
  warning?: string;
}

export interface JobList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Jobs, sorted by area and name. */
  jobs: Job[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface JobName {
  /** Name of the area. */
  area: string;
  /** Name of the job. */
  name: string;
}

export interface JobRuns {
  /** Name of the area. */
  area: string;
  /** The job's delay after which a run is late. */
  late_after?: string;
  /** Whether the period contains older runs. */
  more?: boolean;
  /** Name of the job. */
  name: string;
  /** Runs, newest first. */
  runs: Run[];
}

export interface JobSpec {
  /** Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends. */
  after?: Dependency[];
  /** Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid. */
  concurrency?: "allow" | "forbid" | "replace" | "queue";
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Send the output of runs by email. Requires the smtp settings. */
  email?: Email;
  /** Minimum number of runs retained in the history. Default 100. */
  keep_runs?: number;
  /** Labels for selecting jobs, such as team=shop. */
  labels?: Record<string, string>;
  /** Delay after which a run is reported as late. Default 1m. */
  late_after?: string;
  /** Concurrency limits that the job shares with other jobs. They must exist. */
  limits?: string[];
  /** Handling of missed scheduled times. */
  misfire?: Misfire;
  /** Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry. */
  on_lost?: "retry" | "fail";
  /** Default parameters. A single run can override them. */
  params?: Record<string, string>;
  /** With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1. */
  queue_most?: number;
  /** Retry policy for failed runs. */
  retry?: Retry;
  /** Selection of the worker or host for each run. */
  routing?: Routing;
  /** Schedule of the job. A job with neither schedule nor after runs only on demand. */
  schedule?: Schedule;
  /** Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none. */
  start_within?: string;
  /** Action that each run performs. */
  target: Target;
  /** Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout. */
  timeout?: string;
}

export interface JobState {
  /** Why runs fail without starting, if the owner is gone or lacks a permission. */
  blocked?: string;
  /** Number of consecutive failed runs, up to the latest. */
  failures?: number;
  /** End time of the last finished run. */
  last_ended?: string;
  /** Outcome of the last finished run. */
  last_outcome?: string;
  /** ID of the last finished run. */
  last_run?: string;
  /** ID of the latest run that was missed while it waited, unless a later run has started or the job is paused. */
  missed_run?: string;
  /** Whether a clock change shifted the next scheduled time. */
  moved?: boolean;
  /** Next scheduled time. */
  next?: string;
  /** User who applied the job last, and whose permissions it needs. */
  owner?: string;
  /** Whether the job is paused. A paused job is not scheduled until it is resumed. */
  paused?: boolean;
  /** Number of unfinished runs, including waiting ones. */
  running?: number;
  /** Upstream jobs that the job is still waiting for. */
  unmet?: string[];
  /** Number of the unfinished runs that wait for a worker, a concurrency limit, an earlier run or a retry. */
  waiting?: number;
  /** Why the job may not do what its author expects: the years of a Quartz expression have passed, or one of its concurrency limits does not exist. */
  warning?: string;
}

export interface Kafka {
  /** Bootstrap servers, as HOST:PORT. */
  brokers: string[];
  /** CA certificates in PEM for TLS. Defaults to the system's. */
  ca?: Credential;
  /** Codec with which a sink compresses record batches. Defaults to snappy. */
  compression?: "none" | "gzip" | "snappy" | "lz4" | "zstd";
  /** Authentication. */
  sasl?: SASL;
  /** Connect with TLS. */
  tls?: boolean;
  /** Name of the Kafka topic. */
  topic: string;
}

export interface Kept {
  /** Size of the retained messages, in bytes. */
  bytes: number;
  /** ID of the oldest retained message. */
  first?: string;
  /** ID of the newest retained message. */
  last?: string;
  /** Number of retained messages. */
  messages: number;
}

export interface KeptItem {
  /** List of the item, such as users. */
  list: string;
  /** What identifies the item in its list. */
  name: string;
  /** What stays, why, and how to delete it. */
  reason: string;
}

export interface Key {
  /** Author of this version, as listener:principal. */
  actor: string;
  /** Revision at which the key was created. */
  create_revision: number;
  /** Time at which the key was created. */
  created: string;
  /** Name of the key. */
  key: string;
  /** Key in base64, if it is not valid UTF-8. */
  key_base64?: string;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Time at which this version was written. */
  modified: string;
  /** Global store revision, shared by all services. */
  store_revision: number;
  /** Value in base64. */
  value: string;
  /** Number of puts since the key was created, starting at 1. */
  version: number;
}

export interface KeyAnswer {
  /** Author of this version, as listener:principal. */
  actor: string;
  /** For a long poll: whether the key changed. */
  changed?: boolean;
  /** Revision at which the key was created. */
  create_revision: number;
  /** Time at which the key was created. */
  created: string;
  /** Name of the key. */
  key: string;
  /** Key in base64, if it is not valid UTF-8. */
  key_base64?: string;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Time at which this version was written. */
  modified: string;
  /** Mod revision of the key, for use in if_revision and long polls. */
  revision: number;
  /** For a stale read: how far this node may lag behind the leader. */
  stale?: Lag;
  /** Global store revision, shared by all services. */
  store_revision: number;
  /** Value in base64. */
  value: string;
  /** Number of puts since the key was created, starting at 1. */
  version: number;
}

export interface KeyEvent {
  /** Author of this version, as listener:principal. */
  actor: string;
  /** Revision at which the key was created. */
  create_revision?: number;
  /** Time at which the key was created. */
  created?: string;
  /** Whether this version is a deletion. */
  deleted?: boolean;
  /** Name of the key. */
  key: string;
  /** Key in base64, if it is not valid UTF-8. */
  key_base64?: string;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Time at which this version was written. */
  modified: string;
  /** Previous version of the key, if requested. */
  prev?: KeyVersion;
  /** Mod revision of the previous version. */
  prev_revision?: number;
  /** Global store revision, shared by all services. */
  store_revision: number;
  /** Type of the change. */
  type: "put" | "delete" | "created" | "modified" | "deleted";
  /** Value in base64. Omitted with keys_only or values=false. */
  value?: string;
  /** Number of puts since the key was created, starting at 1. */
  version?: number;
}

export interface KeyEvents {
  /** Changes after the requested revision. */
  events: KeyEvent[];
  /** Revision to pass in the next request. */
  revision: number;
}

export interface KeyHistory {
  /** Compaction revision. Older versions have been discarded. */
  compact_revision: number;
  /** Whether older versions exist. Use before to continue. */
  more: boolean;
  /** Revision of the key-value store. */
  revision: number;
  /** For a stale read: how far this node may lag behind the leader. */
  stale?: Lag;
  /** Versions of the key, newest first, including deletions. */
  versions: KeyVersion[];
}

export interface KeyList {
  /** Matching keys, with brief. */
  brief_items?: BriefKey[];
  /** Number of keys in the whole range, if requested. */
  count?: number;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Matching keys. Empty with brief. */
  items: KeyVersion[];
  /** Token for the next page. Empty on the last page. */
  next_page_token: string;
  /** Revision at which all pages are read. */
  revision: number;
  /** For a stale read: how far this node may lag behind the leader. */
  stale?: Lag;
}

export interface KeyVersion {
  /** Author of this version, as listener:principal. */
  actor: string;
  /** Revision at which the key was created. */
  create_revision?: number;
  /** Time at which the key was created. */
  created?: string;
  /** Whether this version is a deletion. */
  deleted?: boolean;
  /** Name of the key. */
  key: string;
  /** Key in base64, if it is not valid UTF-8. */
  key_base64?: string;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Time at which this version was written. */
  modified: string;
  /** Global store revision, shared by all services. */
  store_revision: number;
  /** Value in base64. Omitted with keys_only or values=false. */
  value?: string;
  /** Number of puts since the key was created, starting at 1. */
  version?: number;
}

export interface Lag {
  /** Time since this node last was known to have applied all committed entries. The result is at most this old. */
  lag_age: string;
  /** Committed log entries that this node is known to lack. */
  lag_entries: number;
  /** False if this node has no leader, or has not caught up with one since it started. In the second case, lag_age counts from its start. */
  leader_known: boolean;
}

export interface Lease {
  /** ID of the lease. */
  id: string;
  /** Keys attached to the lease, if requested. */
  keys?: string[];
  /** Time until the lease expires. */
  remaining: string;
  /** Revision of the key-value store. */
  revision: number;
  /** Store revision of the grant, usable as a fencing token. */
  token: number;
  /** Time to live that the lease was granted with. */
  ttl: string;
}

export interface LeaseDetail {
  /** Those of its elections that it does not lead. */
  awaited_elections?: string[];
  /** Those of its locks for which it only waits. */
  awaited_locks?: string[];
  /** Elections in which this lease is a candidate. */
  elections?: string[];
  /** ID of the lease. */
  id: string;
  /** Number of attached keys. The keys field lists the first 20. */
  key_count: number;
  /** Keys attached to the lease, if requested. */
  keys?: string[];
  /** Locks held or awaited with this lease. */
  locks?: string[];
  /** For amqp and mqtt: the node that has the connections. */
  node?: string;
  /** What the server has granted the lease for: a node's AMQP or MQTT connections, or the runs of a node or worker that executes jobs. Absent for a client's lease. */
  purpose?: "amqp" | "mqtt" | "jobs";
  /** Time until the lease expires. */
  remaining: string;
  /** Revision of the key-value store. */
  revision: number;
  /** Store revision of the grant, usable as a fencing token. */
  token: number;
  /** Time to live that the lease was granted with. */
  ttl: string;
}

export interface LeaseList {
  /** Details of the same leases, if detail was requested. */
  details?: LeaseDetail[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Lease IDs in ascending order. */
  leases: string[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Revision of the key-value store. */
  revision: number;
}

export interface Level {
  /** Name of the area. */
  area: string;
  /** The selected content. */
  content?: string;
  /** Type of the content. */
  content_type?: string;
  /** Whether this item provides the value. */
  counts: boolean;
  /** Revision, time and author of the item's creation. */
  created: Stamp;
  /** Whether the content shown is truncated. */
  cut?: boolean;
  /** Whether the item is deleted. Its history remains readable, and a rollback restores it. */
  deleted?: boolean;
  /** Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted. */
  deletion?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Unpublished draft. */
  draft?: Draft;
  /** Canary (gray) releases in evaluation order. */
  gray?: Gray[];
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it. */
  problems?: string[];
  /** Whether changes to the item's content are rejected. */
  read_only?: boolean;
  /** Currently published release. */
  release?: Release;
  /** Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item. */
  review?: string;
  /** Store revision of the last change. */
  revision: number;
  /** Release scheduled for a later time. */
  scheduled?: Scheduled;
  /** JSON Schema that the content must match. */
  schema?: Content;
  /** Whether the content is secret. Secret content is returned only with reveal. */
  secret?: boolean;
  /** Source of the value: own (the group itself), quoted (an included group) or global (the global group). */
  via: "own" | "quoted" | "global";
  /** Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs. */
  warnings?: StaleWarning[];
  /** Selector of the returned content, such as release or draft. */
  which?: string;
}

export interface Levels {
  /** The area followed by its ancestors, ending with the root. */
  levels: string[];
  /** Revision of the area tree. */
  revision: number;
}

export interface Limit {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Apply only if the limit is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Name of the concurrency limit. The name all applies to every run, and target:NAME to the runs for one host, topic or queue. */
  limit: string;
  /** Maximum concurrent runs. 0 blocks all runs. */
  most: number;
  /** Fail if the limit already exists. */
  new?: boolean;
  /** Store revision of the last change. */
  revision?: number;
  /** Number of runs that currently count towards the limit. */
  running?: number;
  /** Time of the last change. */
  updated?: string;
}

export interface LimitItem {
  /** Free-text description. */
  description?: string;
  /** Maximum concurrent runs. 0 blocks all runs. */
  most: number | null;
  /** Name of the concurrency limit. */
  name: string;
}

export interface LimitList {
  /** Concurrency limits, sorted by name. */
  limits: Limit[];
}

export interface Line {
  /** Whether the line is unchanged, added or removed. */
  sign: "same" | "added" | "removed";
  /** Text of the line. */
  text: string;
}

export interface Lines {
  /** The actions that occur in the audit log; set if no entry has the requested action. */
  actions?: string[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Audit log entries, newest first. */
  lines: AuditLine[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Whether auditing is disabled (audit.enabled = false). */
  off?: boolean;
  /** How far back the audit log goes; older entries have been removed. */
  since?: string;
}

export interface Listener {
  /** Address of the client. */
  addr?: string;
  /** Name of the area. */
  area: string;
  /** With explain: whether the client's configuration is out of date. */
  behind?: boolean;
  /** Name that the client reports. */
  client: string;
  /** API through which the client is connected. */
  door: string;
  /** With explain: the canary releases that the client receives, as area/group/key/name. */
  gray?: string[];
  /** Name of the group. */
  group: string;
  /** Hash of the configuration that the client has. */
  hash: string;
  /** Watched key. Empty means all keys of the group. */
  key?: string;
  /** Labels of the client. */
  labels?: Record<string, string>;
  /** Node that the client is connected to. */
  node: string;
  /** Time at which the client started listening or last reconnected. */
  since: string;
}

export interface ListenerList {
  /** With explain: the number of clients whose configuration is out of date. */
  behind?: number;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Number of clients omitted because another node's report reached its size limit. */
  left_off?: number;
  /** Clients that are listening for changes. */
  listeners: Listener[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Total number of listening clients across all pages. */
  total: number;
}

export interface Log {
  /** Number of the last line scanned; pass it as after in the next request. */
  last: number;
  /** Log lines, oldest first. */
  lines: LogLine[];
}

export interface LogAttribute {
  name: string;
  value: string;
}

export interface LogInRequest {
  /** The user's password. */
  password?: string;
  /** A token to use instead of user and password. The token itself becomes the session, with its rules and expiry. */
  token?: string;
  /** User name. */
  user?: string;
}

export interface LogLine {
  /** Attributes of the line as names and values, in order. */
  attributes?: LogAttribute[];
  /** Log level: debug, info, warn or error. */
  level: string;
  /** Line number. Numbers increase, also across restarts. */
  number: number;
  /** Log message. */
  text: string;
  /** When the line was logged. */
  time: string;
}

export interface LogList {
  /** Pass it as after to get what arrives next. */
  cursor: string;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Whether the search reached its limit of work before the start of the period. Narrow the query. */
  incomplete?: boolean;
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** Matches, oldest first. */
  records: LogRecord[];
}

export interface LogPage {
  /** Messages in log order. A message's ID is its position. */
  messages: MqMessage[];
  /** Position at which to continue reading. */
  next: number;
}

export interface LogRecord {
  /** Attributes of the record. */
  attributes?: Attribute[];
  /** Text of the record. A structured body is JSON. */
  body: string;
  /** Number of attributes that the sender or a limit has dropped. */
  dropped_attributes?: number;
  /** Name of the event that the record reports. */
  event_name?: string;
  /** OTLP flags. The low 8 bits are the W3C trace flags. */
  flags?: number;
  /** Name of the host. */
  host?: string;
  /** Severity. */
  level?: "trace" | "debug" | "info" | "warn" | "error" | "fatal";
  /** When the record was collected, if that differs from its time. */
  observed_time?: string;
  /** Attributes of the process that wrote the record. */
  resource?: Attribute[];
  /** Number of dropped attributes of the resource. */
  resource_dropped_attributes?: number;
  /** Schema of the attributes of the resource. */
  resource_schema_url?: string;
  /** Name of the logger, which is the instrumentation scope. */
  scope?: string;
  /** Attributes of the instrumentation scope. */
  scope_attributes?: Attribute[];
  /** Number of dropped attributes of the scope. */
  scope_dropped_attributes?: number;
  /** Schema of the data of the scope. */
  scope_schema_url?: string;
  /** Version of the instrumentation scope. */
  scope_version?: string;
  /** Name of the service. */
  service: string;
  /** OTLP severity, from 1 to 24. */
  severity_number?: number;
  /** Severity as the sender names it. */
  severity_text?: string;
  /** ID of the span in which it was written. */
  span_id?: string;
  /** Time of the record. */
  time: string;
  /** ID of the trace in which it was written. */
  trace_id?: string;
}

export interface LogText {
  /** ID of the run. */
  run: string;
  /** One or more lines of log text. */
  text: string;
  /** Fencing token of the attempt. */
  token: number;
}

export interface Logs {
  /** Logs in the order of the hosts' names. */
  hosts: HostLog[];
}

export interface MQTT {
  /** Address of the responding node's MQTT listener. Absent if that is off. */
  address?: string;
  /** All backlogs together. A message that several share counts once towards the bytes. */
  backlog: MQTTBacklog;
  /** Number of sessions whose client is connected. */
  connected: number;
  /** Import of the state that old data has in streams of nats-server. */
  import: MQTTImport;
  /** Value of mq.mqtt.total_retained_bytes. */
  max_retained_bytes: number;
  /** Number of retained messages. */
  retained: number;
  /** Their size in bytes, as the limit counts it. */
  retained_bytes: number;
  /** Number of sessions. */
  sessions: number;
  /** Number of subscriptions. */
  subscriptions: number;
}

export interface MQTTBacklog {
  /** Their size in bytes. */
  bytes: number;
  /** Number of messages that were dropped at a limit, or that no member of a shared subscription could take. */
  dropped: number;
  /** Number of messages. */
  messages: number;
}

export interface MQTTClientRequest {
  /** Client ID. */
  client_id: string;
}

export interface MQTTImport {
  /** Whether MQTT is served from the replicated state. Until then, the lists are incomplete. */
  done: boolean;
  /** Why the import does not proceed. */
  problem?: string;
  /** Streams that an operator has skipped. */
  skipped?: string[];
}

export interface MQTTRemoved {
  /** Number of retained messages that a filter has deleted. */
  deleted?: number;
  /** Whether more messages match the filter. Repeat the request to delete them. */
  more?: boolean;
  /** Store revision of the change, or 0 if a filter has matched nothing. */
  revision: number;
}

export interface MQTTRetained {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Time at which it expires. Absent if it does not. */
  expires?: string;
  /** Its MQTT 5 properties, as other protocols receive them. */
  headers?: Record<string, string | string[]>;
  /** Time at which it was stored. */
  published: string;
  /** QoS of the publish. */
  qos: number;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** MQTT topic. */
  topic: string;
}

export interface MQTTRetainedList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Messages, sorted by topic. */
  messages: MQTTRetained[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface MQTTSession {
  /** Remote address of the latest connection. */
  address?: string;
  /** Messages for the client. */
  backlog: MQTTBacklog;
  /** Client ID. */
  client_id: string;
  /** Whether the client is connected. */
  connected: boolean;
  /** Time at which an offline session ends. Absent if it does not. */
  expires?: string;
  /** Node of the latest connection. */
  node?: string;
  /** User to whom the client ID belongs. Absent without authentication. */
  owner?: string;
  /** Whether the session outlasts the connection. */
  persistent: boolean;
  /** MQTT version of the latest connection: 3.1.1 or 5. */
  protocol: string;
  /** Time at which the client connected or disconnected. */
  since: string;
  /** Number of subscriptions. */
  subscriptions: number;
  /** Topic of the will, unless that was published or discarded. */
  will_topic?: string;
}

export interface MQTTSessionList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Sessions, sorted by client ID. */
  sessions: MQTTSession[];
}

export interface MQTTSubscription {
  /** Client ID. */
  client_id: string;
  /** Topic filter, with its prefix $share/NAME/ or $queue/ if it has one. */
  filter: string;
  /** Subscription identifier. */
  id?: number;
  /** Whether the client's own messages are left out. */
  no_local?: boolean;
  /** Granted QoS. */
  qos: number;
  /** Whether live messages keep their retain flag. */
  retain_as_published?: boolean;
  /** For a shared subscription: the messages that no member has yet. */
  shared?: MQTTBacklog;
}

export interface MQTTSubscriptionList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Subscriptions, by the age of their session and then by filter. */
  subscriptions: MQTTSubscription[];
}

export interface Made {
  /** When the generator was created, in RFC 3339. */
  created: string;
  /** Store revision at which the generator was created. */
  created_revision: number;
  /** Description of the generator. */
  description?: string;
  /** Numeric identifier of the generator: durable, unique and never reused. */
  element: number;
  /** Kind of IDs that the generator produces. */
  kind: string;
  /** Generator name. */
  name: string;
  /** Only when one generator with a counter is read: its next number. For a segment, the first number that no node or client has leased. */
  next?: string;
  /** The generator's options, with defaults filled in. */
  options: Options;
  /** Store revision at which the generator was last changed. */
  updated_revision: number;
  /** Set if it waits after a restore, if its time bits run out within ten years, or if it has Sonyflake's split of bits. The response that creates it also warns of options that may surprise later. */
  warning?: string;
}

export interface Maintenance {
  actor: string;
  reason?: string;
  since: string;
}

export interface Manifest {
  /** ID of the cluster that was backed up; localswitch for a LocalSwitch. */
  cluster_id: string;
  /** IDs of the cluster keys that encrypt the secrets in the backup. */
  cluster_keys?: string[];
  /** Cluster version that a binary must support to restore the backup. */
  cluster_version: number;
  /** Whether the log is uploaded beside this backup. */
  continuous?: boolean;
  /** JetStream streams that are missing because none of their nodes responded. */
  left_out?: string[];
  /** Descriptions of other missing data, such as that of a service that is disabled on the node. */
  left_out_other?: string[];
  /** Hashes of the packages that are missing because no intact copy could be reached. */
  left_out_packages?: string[];
  /** Node that created the backup. */
  node_id: string;
  /** Packages of the current and previous releases of apps. */
  packages?: PackageFile[];
  /** Store revision of the backup, excluding the streams. */
  revision: number;
  /** Settings that a restored copy takes over, as KEY=VALUE: those of the automatic compaction of keys. */
  settings?: string[];
  /** NekoQ version that created the backup. */
  software: string;
  /** Size of the state in bytes. */
  state_bytes: number;
  /** JetStream streams, as of the start of the backup. */
  streams: Stream[];
  /** When the backup was taken. */
  taken: string;
}

export interface ManifestManifest {
  /** Alert rules. */
  alerts?: AlertsRule[];
  /** Apps. */
  apps?: AppItem[];
  /** Areas. */
  areas?: WarehouseCreateRequest[];
  /** Bindings of topics to queues. */
  bindings?: BindingItem[];
  /** Calendars of jobs. */
  calendars?: CalendarItem[];
  /** Published configuration items. */
  config?: ConfigItem[];
  /** Settings of configuration groups. */
  config_groups?: ConfigGroupItem[];
  /** ID generators. */
  generators?: CreateRequest[];
  /** Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard. */
  instances?: InstanceItem[];
  /** Jobs. */
  jobs?: NamedSpec[];
  /** Concurrency limits of jobs. */
  limits?: LimitItem[];
  /** Pipelines. */
  pipelines?: PipelineItem[];
  /** Policies of queues and exchanges. */
  policies?: PolicyItem[];
  /** Queues. */
  queues?: QueueItem[];
  /** Quotas of key prefixes. */
  quotas?: QuotaItem[];
  /** Roles. */
  roles?: RoleItem[];
  /** Sampling rates of traces. */
  sampling?: SamplingItem[];
  /** Scopes, which select the area of a configuration client. */
  scopes?: ScopeItem[];
  /** Service accounts, without their keys. */
  service_accounts?: AccountItem[];
  /** Service definitions, without their instances. */
  services?: ServiceItem[];
  /** Name under which the cluster remembers the items, for pruning. */
  set?: string;
  /** Topics. */
  topics?: TopicItem[];
  /** Groups of users and service accounts. */
  user_groups?: UserGroupItem[];
  /** Users. */
  users?: UserItem[];
  /** Virtual hosts. */
  virtual_hosts?: VirtualHostItem[];
  /** Webhooks of queues. */
  webhooks?: WebhookItem[];
}

export interface ManifestSet {
  /** When it was last applied. An apply that changes nothing is recorded at most once an hour. */
  applied?: string;
  /** Its items, by list and name. */
  items: ManifestSetItem[];
  /** Name of the set. */
  name: string;
  /** Path from which its last apply derived the name, if it did. */
  source?: string;
  /** User who applied it last. Absent if only an earlier release has applied it. */
  user?: string;
}

export interface ManifestSetItem {
  /** List of the item, such as queues. */
  list: string;
  /** What identifies the item in its list. */
  name: string;
  /** listed: the set manages it. dropped: the set has pruned it, but it stayed for another set. missing: it was deleted in another way. */
  state: "listed" | "dropped" | "missing";
}

export interface ManifestSetList {
  /** Sets, by name. */
  sets: ManifestSet[];
}

export interface Many {
  /** The result for each service. An unknown service has no instances. */
  services: Instances[];
}

export interface ManyRequest {
  /** Return only instances with at least one of these tags. */
  any_tag?: string[];
  /** Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default. */
  area?: string;
  /** Include disabled and draining instances, which get no requests. */
  disabled?: boolean;
  /** Search only the given area, not its ancestors. */
  exact?: boolean;
  /** Return only instances whose status is passing or warning. */
  healthy?: boolean;
  /** Return only instances with none of these tags. */
  no_tag?: string[];
  /** Services to look up, 1 to 1,000. */
  services: string[];
  /** Return only instances with all of these tags. */
  tag?: string[];
  /** Return only instances in this version range, such as >=1.2,<2. */
  versions?: string;
  /** Filter expression over metadata and instance fields, such as: metadata.shard == "7" && weight > 0.5. */
  where?: string;
  /** Preferred zone, whose instances are listed first. See also zone_only. */
  zone?: string;
  /** Omit other zones while the preferred zone has healthy instances. */
  zone_only?: boolean;
}

export interface Map {
  /** Pairs of services of which one has called the other. */
  calls: Call[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** Number of traces in the sample from which the map is drawn. */
  traces: number;
}

export interface Message {
  /** Changed resources, each listed once. */
  changes?: NamedChange[];
  /** Event type. change: names of changed resources. reset: changes were missed, so read again. state: a complete value. alive: a keep-alive, sent first and then every 10 s. */
  event: "change" | "reset" | "state" | "alive";
  /** Watched subject that the event belongs to. */
  of?: string;
  /** Store revision up to which all changes have been reported. Resume from it. */
  revision?: number;
  /** Complete current value, in a state event. */
  value?: unknown;
}

export interface MessageList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Matching messages. */
  messages: MqMessage[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface MessageTarget {
  /** Template of the message body. Defaults to the run's parameters as JSON. */
  content?: string;
  /** Message headers; the values are templates. */
  headers?: Record<string, string>;
  /** Template of the routing key. */
  key?: string;
  /** Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay. */
  secret_headers?: string[];
  /** Name of the topic. */
  topic: string;
}

export interface Metrics {
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** Figures of each operation over the whole period, the most frequent first. */
  operations: NamedFigures[];
  /** Figures by time, oldest first. A step without spans has no point. */
  points: Point[];
  /** Length of a point. */
  step: "minute" | "hour" | "day";
  /** Figures of the whole period. */
  total: Figures;
}

export interface MetricsHistory {
  /** Nodes that did not respond, so that their samples are missing. */
  missing_nodes?: string[];
  /** Samples, oldest first. */
  samples: Sample[];
}

export interface Migration {
  /** URL of the source, without credentials. */
  address: string;
  /** One of copying, frozen, opening, open and aborting. */
  phase: string;
  /** How far the source has been copied. */
  position: string;
  /** Identity of the source, such as its cluster ID. */
  source: string;
  /** When the migration began. */
  started: string;
  /** Kind of source: etcd, consul, rabbitmq or nats. */
  system: string;
  /** Fencing token of the command that ran last. */
  token: number;
  /** When the migration last wrote. */
  updated: string;
}

export interface MigrationBeginBody {
  /** URL of the source, without credentials. */
  address: string;
  /** Identity of the source, such as its cluster ID. */
  source: string;
}

export interface MigrationObject {
  /** What the migrating command needs to know about the object. */
  data?: string;
  /** Stop tracking the object. */
  deleted?: boolean;
  /** Name of the object. */
  name: string;
  /** Type of the object, such as queue. */
  type: string;
}

export interface MigrationObjects {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Tracked objects, by type and name. */
  objects: MigrationObject[];
}

export interface Migrations {
  /** The latest migration from each system. */
  migrations: Migration[];
}

export interface Misfire {
  /** Whether the policy also applies to runs that wait for a worker, a limit or an earlier run. If false, it applies only to outages, and waiting runs start late. If unset, an existing job keeps its value. A new job gets true, unless that could drop the waiting runs of the concurrency policy queue. With queue, true requires that the job names its misfire policy. */
  apply_to_waiting?: boolean;
  /** A scheduled time that is late by less than this still runs and is not a misfire. Default 10s. */
  grace?: string;
  /** With the policy all: the maximum number of catch-up runs; the newest are kept. By default, 100 after an outage, and no limit for waiting runs. */
  most?: number;
  /** Handling of missed scheduled times: once runs only the latest, skip runs none, and all runs each of them, limited by window and most. Default once. */
  policy?: "once" | "skip" | "all";
  /** With the policy all: the maximum age of a missed time that still runs. By default, 24h for all but the latest time of an outage, and none for waiting runs. */
  window?: string;
}

export interface Moved {
  /** Number of messages affected. */
  messages: number;
}

export interface MqAnswer {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Headers of the reply. */
  headers?: Record<string, string | string[]>;
  /** Message body, if it is valid UTF-8. */
  text?: string;
}

export interface MqAskBody {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** Routing key of the request message. */
  key?: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Maximum time to wait for replies. Default 5s. */
  timeout?: string;
}

export interface MqCallBody {
  /** Number of replies to wait for. If greater than 1, the replies received before the timeout are returned. Default 1. */
  answers?: number;
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** Routing key of the request: dot-separated words, such as price.get. */
  key?: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Maximum time to wait for replies. Default 5s. */
  timeout?: string;
}

export interface MqComparison {
  /** Number of queues that can still be declared. */
  free_queues: number;
  /** Maximum size of a message with its routing key and properties, in bytes. */
  max_message_bytes: number;
  /** One result for each definition. */
  results: DefinitionStatus[];
}

export interface MqDeadDeleteBody {
  /** Delete all dead letters that the group has when the request begins. Excludes ids. */
  all?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the dead letters to delete, from 1 to 1,000. Required unless all is set. */
  ids?: string[];
}

export interface MqDeleted {
  /** Store revision of the deletion. */
  revision: number;
}

export interface MqEnqueueBody {
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000, without a key. */
  messages: NewMessage[];
}

export interface MqFinishBody {
  /** IDs of the prepared messages. */
  ids: string[];
}

export interface MqGroup {
  /** Total acknowledged messages. */
  acked: number;
  /** Consumers and message rates, if the request asked for activity. */
  activity?: Activity;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Messages that wait for a running or retrying message with the same ordering key. In a backlog of over 5,000 messages, some may count as ready. */
  blocked: number;
  /** Size of all messages except dead letters, in bytes. */
  bytes: number;
  /** Number of dead letters. */
  dead?: number;
  /** Size of the dead letters that count towards dead_max_bytes. */
  dead_bytes?: number;
  /** Dead letters dropped because of a limit or their retention period. Included in dropped. */
  dead_dropped?: number;
  /** Delayed messages that are not due yet. */
  delayed?: number;
  /** Total deliveries, including redeliveries. */
  delivered: number;
  /** Messages and dead letters that were dropped, purged, cancelled or deleted. */
  dropped?: number;
  /** Why the group has dropped messages or dead letters, if it has. Drops from before the reasons were recorded have none. */
  drops?: Drops;
  /** Total expired messages. */
  expired?: number;
  /** Total dead letters that a dead-letter exchange has passed on. */
  forwarded?: number;
  /** Sum of running and retrying. */
  held: number;
  /** Whether only the limits that the queue sets delete the dead letters of failed messages. Not so in a drop_oldest queue, for the consumer of a JetStream client, or until an upgrade is finalized. */
  keeps_dead_letters?: boolean;
  /** Name of the consumer group. */
  name: string;
  /** Publish time of the oldest message in the group. */
  oldest?: string;
  /** Time since which the oldest message has been due: its publish, the end of its delay, or its redrive or replay. Running, retrying and blocked messages count, and dead letters do not. */
  oldest_due?: string;
  /** Whether the group is paused: it accumulates messages but delivers none. */
  paused?: boolean;
  /** Prepared messages that the group will receive if they are committed. */
  prepared?: number;
  /** Size of the prepared messages, in bytes. */
  prepared_bytes?: number;
  /** Total messages routed to the group, including replays. */
  published: number;
  /** Name of the queue. */
  queue?: string;
  /** Messages that wait for a consumer. */
  ready: number;
  /** Size of the dead letters whose forwarding is being retried. Not included in dead_bytes. */
  retried_bytes?: number;
  /** Messages that have failed, and wait for their next delivery. */
  retrying: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Messages that a consumer has received and not yet acknowledged. */
  running: number;
  /** Time of the last change. */
  updated?: string;
  /** Why the group delivers nothing at this moment: a pause, or a limit of the queue that ready messages wait for. Empty if neither applies. */
  wait_reason?: "queue_paused" | "group_paused" | "max_unacked" | "rate";
  /** Sum of ready and blocked. */
  waiting: number;
}

export interface MqGroupSetBody {
  /** Set to true to pause delivery, or to false to resume it. The consumer group must exist, unless new is set. */
  paused?: boolean;
}

export interface MqMessage {
  /** Time within which the message must be acknowledged. */
  ack_wait?: string;
  /** Number of times that the producer group was asked for the outcome of a prepared message. */
  asked?: number;
  /** Delivery attempt number, starting at 1. */
  attempt?: number;
  /** For a blocked message: the ID of the running or retrying message that has the same ordering key. */
  blocked_by?: string;
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Reason and time at which the message became a dead letter. */
  death?: Death;
  /** Delivery time of a delayed message. */
  due?: string;
  /** Time at which the message expires. */
  expires?: string;
  /** Message headers. */
  headers?: Record<string, string | string[]>;
  /** Consumer that has received the message but not acknowledged it. */
  holder?: Holder;
  /** ID of the message, the same in all consumer groups. */
  id: string;
  /** Routing key. */
  key?: string;
  /** Reason why the latest failed delivery has failed. */
  last_error?: string;
  /** Ordering key, in a topic with order_by. The consumer must process messages with the same value one at a time. */
  order?: string;
  /** Earlier failed delivery attempts. */
  past?: Attempt[];
  /** Priority of the message. */
  priority?: number;
  /** Producer group of a prepared message. */
  producer?: string;
  /** In lists of a queue's messages and dead letters: an object with the properties and typed headers of a message that was published over AMQP. */
  properties?: unknown;
  /** Time at which the message was published. */
  published?: string;
  /** Receipt for this delivery, used to ack, retry, extend, reject or release the message. */
  receipt?: string;
  /** Subject to send the reply to. */
  reply_to?: string;
  /** Time at which the state began. For a ready or blocked message, the time since which it has waited for a consumer. */
  since?: string;
  /** In lists of a queue's messages and dead letters: the innermost frames of the latest exception or panic in a handler, one on each line. */
  stack?: string;
  /** In lists of a queue's messages and dead letters: the state of the message in its consumer group. */
  state?: "ready" | "running" | "retrying" | "blocked" | "delayed" | "dead";
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Name of the topic. Empty if the message was published straight to a queue. */
  topic: string;
  /** Deduplication ID set by the producer. */
  unique_id?: string;
}

export interface MqPolicySetBody {
  /** Kind of objects. Default: all. */
  apply_to?: "all" | "queues" | "classic_queues" | "quorum_queues" | "exchanges";
  /** An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h. */
  definition: unknown;
  /** Regular expression, which may match any part of a name. */
  pattern: string;
  /** Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0. */
  priority?: number;
}

export interface MqPrepareBody {
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000. */
  messages: NewMessage[];
  /** Producer group of the caller. */
  producer?: string;
}

export interface MqPublishBody {
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000. */
  messages: NewMessage[];
  /** Producer group of the caller. */
  producer?: string;
}

export interface MqPurgeBody {
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
}

export interface MqQueueConfigureBody {
  /** An object with the keys of a policy, whose times are milliseconds or durations such as 1h. An empty one removes all settings. */
  settings: unknown;
}

export interface MqQueueSetBody {
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export interface MqRedriveBody {
  /** Redeliver all dead letters that the group has when the request begins. True excludes ids, and false requires them. */
  all?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the dead letters to redeliver, from 1 to 1,000. A request with neither this field nor all selects all. */
  ids?: string[];
  /** Replacement message. Requires exactly one ID. */
  message?: NewMessage;
  /** Maximum messages per second. 0 means no limit. */
  rate?: number;
}

export interface MqRejectBody {
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the messages, from 1 to 1,000. */
  ids: string[];
  /** Reason to record in the dead letters. */
  reason?: string;
}

export interface MqRetryBody {
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the messages, from 1 to 1,000. */
  ids: string[];
}

export interface MqSeekBody {
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Start at the message with this ID. */
  id?: string;
  /** Also delete the topic's earlier messages that the group has not consumed. Requires id or time. */
  skip?: boolean;
  /** Start at the first message published at or after this time. If id and time are omitted, the replay starts at the oldest message. */
  time?: string;
  /** Topic whose messages to replay. */
  topic: string;
}

export interface MqSettleBody {
  /** For retry: the delay before redelivery; immediate if omitted, and the queue's back_off or ack_wait if negative. For extend: the time needed; defaults to the queue's back_off or ack_wait. */
  delay?: string;
  /** For ack: the handlers have completed their work, so a receipt also counts if the message was delivered again or has used up its deliveries. It does not count after a redrive or a seek, on an exactly_once topic, or while another delivery is running and the message has an ordering key or its queue has max_unacked. */
  late?: boolean;
  /** Reason to record in the message's delivery history. */
  reason?: string;
  /** Receipts of the messages, from 1 to 1,000. */
  receipts: string[];
  /** For retry and reject: the innermost frames of the handler's exception or panic. Each line is one frame, as function (file:line), and the innermost is first. */
  stack?: string;
  /** With late: receipts of later deliveries of the same messages, which the consumer has and will not start before the response. They do not count as running. */
  unstarted?: string[];
}

export interface MqTakeBody {
  /** Time within which each message must be acknowledged. Defaults to the queue's ack_wait. */
  ack_wait?: string;
  /** Unique ID of the consumer's process. With it, a timeout counts as a crash, for which only the message that caused it becomes a dead letter. Set it only if the consumer settles every message. The consumer then gets the same timeout as an SDK; see the queue's ack_wait. */
  consumer_id?: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Number of requests directly before take_id that have failed. Messages that they received return to the queue at once, and the delivery is not counted. */
  lost_takes?: number;
  /** Maximum number of messages. Default 1. */
  max?: number;
  /** Name of the consumer, shown with its unacknowledged messages. */
  member?: string;
  /** Return the messages of lost_takes, and receive none. It is for a consumer that stops. */
  return_only?: boolean;
  /** Number of this request, for lost_takes. Start each consumer at a random number, and add 1 for every request, also for a retry. Requires consumer_id. */
  take_id?: number;
  /** Maximum time to wait for the first message. Default 0s (do not wait). */
  wait?: string;
}

export interface MqTopicSetBody {
  /** Topic that receives the messages that match no binding. */
  alternate?: string;
  /** Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits. */
  keep_age?: string;
  /** Maximum bytes retained for replay. Default 0 (no limit). */
  keep_bytes?: number;
  /** Maximum number of messages retained for replay. Default 0 (no limit). */
  keep_messages?: number;
  /** Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue. */
  kind?: "queue" | "log";
  /** Delivery guarantee. Default at_least_once. */
  level?: "at_least_once" | "at_most_once" | "exactly_once";
  /** Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it. */
  max_message_bytes?: number;
  /** Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none. */
  order_by?: string;
  /** Producer groups allowed to publish. Empty allows all. */
  producers?: string[];
}

export interface MqVhostSetBody {
  /** Type of the durable AMQP queues that are declared without x-queue-type. Default: classic. */
  default_queue_type?: "classic" | "quorum";
  /** Description for people. */
  description?: string;
  /** Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_bytes?: number;
  /** Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_connections?: number;
  /** Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_queues?: number;
  /** Labels for people. */
  tags?: string[];
}

export interface MqWebhookSetBody {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: why its messages wait, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it. */
  disabled?: boolean;
  /** In responses: the reason why the endpoint receives no messages or fails all of them. */
  error?: string;
  /** Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw. */
  format?: "raw" | "cloudevents";
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged. */
  headers?: Record<string, string>;
  /** DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake. */
  origin?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Maximum concurrent requests, from 1 to 100. Default 4. */
  parallel?: number;
  /** In responses: the end of a pause that the endpoint requested with Retry-After. */
  paused_until?: string;
  /** Second signing key for key rotation: requests carry both signatures. It is never returned. */
  previous_secret?: string;
  /** In responses: whether its messages wait because its queue or its consumer group is paused. */
  queue_paused?: boolean;
  /** Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit). */
  rate?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned. */
  secret?: string;
  /** Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged. */
  signed?: boolean;
  /** Request timeout, from 100ms to 10m. Default 10s. */
  timeout?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each message as a POST request. A 2xx response acknowledges the message. */
  url: string;
}

export interface Multiline {
  /** Regular expression that matches every line of a record but the first. */
  continuation?: string;
  /** Regular expression that matches the last line of a record. */
  end?: string;
  /** Lines above which a record is bad, 2 to 100,000. Default: 1,000. */
  max_lines?: number;
  /** Regular expression that matches the first line of a record. */
  start?: string;
  /** How long a file must be unchanged before its last record counts as complete, 1s to 1h. Default: 5s. */
  timeout?: string;
}

export interface NATS {
  /** Address that clients connect to. */
  address?: string;
  /** Whether the node has joined JetStream's cluster. */
  clustered?: boolean;
  /** Client connections. At most 1,000 are listed. */
  connections: NATSConnection[];
  /** ID of the node. */
  node: string;
  /** Number of route connections to the other nodes. */
  routes: number;
  /** Port for routes from the other nodes. */
  routes_port?: number;
  /** Whether the listener accepts connections. A starting node first waits for the NATS listeners of the other nodes. */
  serving: boolean;
  /** There are more connections than are listed. */
  truncated?: boolean;
}

export interface NATSConnection {
  /** Remote address of the client. */
  address: string;
  /** ID of the connection on its node. */
  id: number;
  /** Messages received from the client. */
  in: number;
  /** Protocol: nats, mqtt or websocket. */
  kind: string;
  /** Language of the client library. */
  language?: string;
  /** Name that the client reports, or its MQTT client ID. */
  name?: string;
  /** Messages sent to the client. */
  out: number;
  /** Bytes waiting to be sent to the client. */
  pending_bytes: number;
  /** Time at which the client connected. */
  since: string;
  /** Number of subscriptions. */
  subscriptions: number;
  /** Authenticated user. */
  user?: string;
  /** Version of the client library. */
  version?: string;
}

export interface NATSRequest {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export interface NamedChange {
  /** True if the resource was deleted. */
  deleted?: boolean;
  /** Name of the changed resource. */
  name: string;
}

export interface NamedClaim {
  /** Whether the caller holds the lock or leads the election. */
  held: boolean;
  /** Name of the current holder. Empty if there is none. */
  holder: string;
  /** Lease of the caller's claim, which the caller must keep alive. Absent if the claim was withdrawn along with its server-granted lease. In a read, the holder's lease. */
  lease?: string;
  /** Name of the lock or election. */
  name: string;
  /** Fencing token of the caller's claim, whether held or waiting. */
  own_token?: number;
  /** Revision of the key-value store. */
  revision: number;
  since?: string;
  /** Fencing token of the current holder. 0 if there is none. */
  token: number;
  /** Clients queued behind the holder. */
  waiting: string[];
}

export interface NamedFigures {
  /** Estimated number of spans. */
  count: number;
  /** Estimated number of failed spans. */
  errors: number;
  /** Name of the service or operation. */
  name: string;
  /** Median duration. */
  p50: string;
  /** 95th percentile of the duration. */
  p95: string;
  /** 99th percentile of the duration. */
  p99: string;
}

export interface NamedSpec {
  /** Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends. */
  after?: Dependency[];
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid. */
  concurrency?: "allow" | "forbid" | "replace" | "queue";
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Send the output of runs by email. Requires the smtp settings. */
  email?: Email;
  /** Minimum number of runs retained in the history. Default 100. */
  keep_runs?: number;
  /** Labels for selecting jobs, such as team=shop. */
  labels?: Record<string, string>;
  /** Delay after which a run is reported as late. Default 1m. */
  late_after?: string;
  /** Concurrency limits that the job shares with other jobs. They must exist. */
  limits?: string[];
  /** Handling of missed scheduled times. */
  misfire?: Misfire;
  /** Name of the job. */
  name: string;
  /** Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry. */
  on_lost?: "retry" | "fail";
  /** Default parameters. A single run can override them. */
  params?: Record<string, string>;
  /** With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1. */
  queue_most?: number;
  /** Retry policy for failed runs. */
  retry?: Retry;
  /** Selection of the worker or host for each run. */
  routing?: Routing;
  /** Schedule of the job. A job with neither schedule nor after runs only on demand. */
  schedule?: Schedule;
  /** Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none. */
  start_within?: string;
  /** Action that each run performs. */
  target: Target;
  /** Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout. */
  timeout?: string;
}

export interface NamingEditBody {
  /** Drain the instance: it gets no new requests and finishes those in progress. */
  drain?: boolean;
  /** Metadata keys to set; an empty value removes the key. */
  metadata?: Record<string, string>;
  /** Take the instance offline, so that it gets no requests. */
  offline?: boolean;
  /** Failover priority: requests go only to the lowest number that has healthy instances. Default: 0. */
  priority?: number;
  /** Reason for the override, shown to other operators. */
  reason?: string;
  /** Weight that replaces the registered weight. */
  weight?: number;
}

export interface NamingHeartbeatBody {
  /** Tokens of the client's registrations. If the node is missing one of them, it returns register_again. */
  tokens?: string[];
}

export interface NamingHistory {
  /** Status changes, newest first. */
  changes: StatusChange[];
}

export interface NamingReportBody {
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Check name. Default: ttl. */
  check?: string;
  /** Client ID that the registration returned. If set, the report is rejected once another client has registered the instance. */
  client?: string;
  /** Output of the check. The first 8 KiB are kept. */
  output?: string;
  /** Result of the check. */
  status: "passing" | "warning" | "critical";
}

export interface NamingServiceSetBody {
  /** Load-balancing hint for clients. Default: weighted. */
  balance?: "weighted" | "round_robin" | "least_busy" | "hash";
  /** Default health check for instances that register without one. */
  check?: Check;
  /** Description of the service, up to 256 bytes. */
  description?: string;
  /** Person or team that owns the service. */
  owner?: string;
  /** Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled. */
  protect?: number;
}

export interface NewKey {
  /** Who created the key. */
  actor?: string;
  /** When the key was created. */
  created: string;
  /** When the key expires. */
  expires?: string;
  /** Key ID. It is not secret. */
  key: string;
  /** The key's secret. It cannot be retrieved again. */
  secret: string;
  /** Service account name. */
  service: string;
}

export interface NewMessage {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** Deduplication ID chosen by the producer. A message with the same ID within the dedupe_window of the topic or queue is ignored as a duplicate. */
  id?: string;
  /** Routing key that bindings are matched against: dot-separated words, such as order.created. An AMQP exchange also accepts any text of up to 255 bytes. */
  key?: string;
  /** Priority from 0 to 9, or to 255 for an AMQP exchange or queue. Higher priorities are delivered first. */
  priority?: number;
  /** Subject to send the reply to. */
  reply_to?: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Time to live of the message. It applies if it is shorter than the queue's. An event log ignores it. */
  ttl?: string;
}

export interface NewToken {
  /** Who created the token. */
  actor?: string;
  /** When the token was created. */
  created: string;
  /** When the token expires. */
  expires?: string;
  /** Token ID: the part after nqt_. */
  id: string;
  /** Label that describes the token's purpose. */
  name?: string;
  /** Rules that restrict the token to a subset of its user's permissions. */
  rules?: string[];
  /** The API token. Send it as Authorization: Bearer TOKEN. It cannot be retrieved again. */
  token: string;
  /** User whose permissions the token has. */
  user: string;
  /** The rules that probably match nothing, with the likely corrections. */
  warnings?: string[];
}

export interface NextBody {
  /** Alternative to the query parameter. */
  wait?: string;
}

export interface Node {
  address: string;
  alive: boolean;
  applied_index: number;
  /** The node has not caught up since it started, or lags by more than cluster.dead_after. */
  behind?: boolean;
  clock_ahead?: string;
  disk?: Disk;
  http_address?: string;
  id: string;
  incarnation?: string;
  lag: number;
  /** Time since the node last was known to have applied all committed entries. On a follower that keeps up, it reaches cluster.peer_ping_interval. */
  lag_age?: string;
  last_seen?: string;
  leader: boolean;
  maintenance?: Maintenance;
  native_address?: string;
  ready: boolean;
  reason?: string;
  role: string;
  software?: string;
  state_hash: string;
  supported_version: number;
}

export interface NodeCertificate {
  /** Pin of the CA that signed the certificate. */
  authority: string;
  /** Whether the node has yet to apply the latest step of a change. */
  behind?: boolean;
  /** Node ID. */
  id: string;
  /** When the certificate expires. */
  until: string;
}

export interface NodeHash {
  chain?: string;
  content?: string;
  id: string;
  index?: number;
  reason?: string;
  verdict: string;
}

export interface Notice {
  /** Name of the rule that raised the alert. */
  code: string;
  /** Portal page on which the problem can be fixed. */
  link?: string;
  /** How to fix the problem. */
  remedy: string;
  /** Section of the manual that helps with the problem, such as docs/run/runbooks.md#node-down. The server has the pages of docs/ at /manual/. */
  runbook?: string;
  /** Severity. bad: something is not working. warn: something may soon stop working. */
  severity: "bad" | "warn";
  /** When the problem started, as far as is known. */
  since: string;
  /** Subject of the alert, such as a node ID. */
  subject: string;
  /** Description of the problem. */
  text: string;
}

export interface NumgenCreateBody {
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind. */
  kind?: string;
  /** Options for the chosen kind. */
  options?: Options;
}

export interface NumgenDecodeBody {
  /** The ID to decode. */
  id: string;
  /** Kind of the ID, if no generator is named. */
  kind?: string;
  /** Options for the kind, if no generator is named. */
  options?: Options;
}

export interface NumgenSetBody {
  /** Let a sequence go back, although it can then issue numbers a second time. A segment never goes back. */
  allow_lower?: boolean;
  /** The next number, 1 or more. With reset, it applies to the current period. */
  next: string;
}

export interface NumgenUpdateBody {
  /** For segment and sequence, also in a format: jump or wait, for later restores. It does not end a wait that has begun. */
  after_restore?: string;
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** For segment: maximum count of numbers per lease. */
  max_step?: number;
  /** For segment: minimum count of numbers per lease. */
  min_step?: number;
}

export interface OlderStream {
  /** Time of the full backup to which it returns. */
  as_of: string;
  /** Name of the stream. */
  name: string;
}

export interface OnError {
  /** Topic that receives each bad record, with the reason in the header nekoq-error. */
  topic: string;
}

export interface Operation {
  /** Delete keys. */
  delete?: DeleteOperation;
  /** Write a key. */
  put?: PutOperation;
  /** Read keys. */
  range?: RangeOperation;
  /** A nested transaction. */
  txn?: Txn;
}

export interface OperationResult {
  /** Result of a delete. */
  delete?: DeleteAnswer;
  /** Result of a put. */
  put?: PutAnswer;
  /** Result of a range read. */
  range?: RangeAnswer;
  /** Result of a nested transaction. */
  txn?: Result;
}

export interface Options {
  /** For segment and sequence, also in a format: what the counter does after a restore that may have lost numbers. With jump, it skips far ahead. With wait, requests fail until the counter is set or a new reset period begins. Default: jump for a new generator; an existing one keeps its choice. */
  after_restore?: string;
  /** For snowflake: the epoch from which time is counted, in RFC 3339. Default: 2018-03-21T13:30:00Z. */
  epoch?: string;
  /** For segment: maximum count of numbers per lease. Default: numgen.segment_max_step. */
  max_step?: number;
  /** For segment: minimum count of numbers per lease. Default: numgen.segment_min_step. */
  min_step?: number;
  /** For format: kind of the underlying numbers, whose options may also be set. Default: sequence. */
  of?: string;
  /** For format with reset: the first number of every period, 1 or more. To continue at a number in the current period only, set the next number instead. Default: 1. */
  period_start?: string;
  /** For format over a sequence: how often the numbers restart: day, month or year. By default they never do. */
  reset?: string;
  /** For snowflake: bits for the sequence within a millisecond, 1 to 22. Default: 12. */
  sequence_bits?: number;
  /** For segment and sequence: the first number, 1 or more. With reset, use period_start instead. Default: 1. */
  start?: string;
  /** For format: the ID template, made of literals, {n:8,base=36}, dates such as {yyyyMMdd}, and {check=luhn}. */
  template?: string;
  /** For snowflake: bits for the time in milliseconds, 32 to 48. Default: 41. */
  time_bits?: number;
  /** For format: IANA time zone of the dates. Default: UTC. */
  time_zone?: string;
  /** For snowflake: bits for the worker number, 1 to 16. 0 selects the default, which is 10. */
  worker_bits?: number;
}

export interface Origin {
  /** Name of the area. */
  area: string;
  /** Canary release that the client was selected for. */
  gray?: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Number of the release. */
  release?: number;
  /** Source of the value: own (the group itself), quoted (an included group) or global (the global group). */
  via: "own" | "quoted" | "global";
}

export interface Outcome {
  /** Warnings about references, in these items or in those that refer to them. */
  problems?: string[];
  /** Store revision of the change. 0 if nothing was written. */
  revision: number;
  /** Outcome for each item. */
  steps: WarehouseStep[];
}

export interface Output {
  /** Standard error. */
  stderr?: string;
  /** Standard output, or the processor's reply. */
  stdout?: string;
  /** True if a stream exceeded 1 MiB, so that only its last 1 MiB was kept. */
  truncated?: boolean;
}

export interface Overview {
  /** Number of items with a draft. */
  drafts: number;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Number of items with canary releases. */
  gray: number;
  /** Groups that have items or settings, sorted by name. */
  groups: GroupCount[];
  /** Number of items. */
  items: number;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Number of items with a scheduled release. */
  scheduled: number;
}

export interface PackageFile {
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
  /** Size in bytes. */
  size: number;
}

export interface PackageList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Packages in the order of their hashes. */
  packages: StoredPackage[];
}

export interface Part {
  name: string;
  value: string;
}

export interface PasswordRequest {
  /** New password, up to 1,024 bytes. */
  new: string;
  /** Current password. */
  old: string;
}

export interface PauseRequest {
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** With job: also select all downstream jobs, to pause or resume a whole dependency graph. */
  below?: boolean;
  /** Select only this job, in area or else in the root area. */
  job?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Set to true to pause the jobs, or to false to resume them. */
  paused: boolean;
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
}

export interface Paused {
  /** Jobs whose state changed. */
  jobs: JobName[];
  /** Store revision of the change. 0 if nothing changed. */
  revision?: number;
}

export interface PeerSession {
  /** ID of the session. Whoever knows it can use or close the session. */
  id: string;
}

export interface PeerStream {
  /** Nodes that respond and have an up-to-date copy. */
  current: string[];
  /** How many more of its nodes may fail before the stream or one of its consumers stops. */
  may_fail: number;
  /** Name of the stream or event log. */
  name: string;
  /** Nodes to which the stream is assigned; empty if they are unknown. */
  replicas: string[];
  /** Durable consumers with one replica, although the stream has more; at most one for each node. */
  single_consumers?: SingleConsumer[];
  /** Replication state. */
  state: "healthy" | "under_replicated" | "no_leader" | "lost";
  /** Number of replicas that the stream should have. */
  wanted: number;
}

export interface Pending {
  /** Total size of these delayed and prepared messages, in bytes. */
  bytes: number;
  /** Number of delayed messages that the topic will retain for replay, or that a delayed exchange has yet to route. */
  delayed: number;
  /** Number of prepared messages. */
  prepared: number;
}

export interface Period {
  /** First moment. */
  from: string;
  /** Number of full backups in the period. */
  full_backups: number;
  /** Last moment. It equals the first for a full backup without a log. */
  to: string;
}

export interface Pipeline {
  /** Records that wait in a queue or Kafka topic. */
  backlog?: number;
  /** Bad records that keep tasks from running. Included in counts.errors. */
  blocking?: number;
  /** Whether the pipeline turns AMQP messages into events with text headers, because its keep_amqp is false. */
  converts_amqp?: boolean;
  /** Whether a copy is under way. */
  copying?: boolean;
  /** Totals since the last reset. */
  counts: Counts;
  /** State that the user has set. */
  desired: "running" | "stopped";
  /** Random ID, assigned at creation. */
  id: string;
  /** Age of the oldest change that is not committed yet. 0 means unknown during a copy and outside the state running, unless queue_empty is set. */
  lag: string;
  /** Most recent error, even if the task has recovered. */
  last_error?: string;
  /** Time of last_error. */
  last_error_at?: string;
  /** Name of the pipeline. */
  name: string;
  /** User who applied the pipeline last, and whose permissions it needs. */
  owner?: string;
  /** Whether the source is a queue that has no messages. */
  queue_empty?: boolean;
  /** Records read per second, since the previous heartbeat. */
  rate: number;
  /** Time to read a batch, including the wait for records. */
  read?: Timing;
  /** Why the state is pending or failed. If it is running, what it waits for, or the limit that its steps keep exceeding. */
  reason?: string;
  /** Bytes of the database's log that the replication slot holds back. */
  retained_bytes?: number;
  /** Store revision of the last change of the definition. */
  revision: number;
  /** The definition, with confidential values hidden. */
  spec: Spec;
  /** Observed state. */
  state: "pending" | "starting" | "running" | "stopped" | "complete" | "failed";
  /** Time that the steps take for a batch. */
  steps?: Timing;
  /** Status of each task. */
  tasks: TaskStatus[];
  /** Bytes of the source's files that are not committed yet. */
  unread_bytes?: number;
  /** What the source or the sink waits for while it holds records back. */
  waiting?: string;
  /** Time to write and commit a batch. */
  write?: Timing;
}

export interface PipelineFile {
  /** Store revision of the definition. */
  revision: number;
  /** The definition in YAML, with confidential values hidden. */
  text: string;
}

export interface PipelineHistory {
  /** Up to 360 samples, 10 seconds apart, oldest first. */
  samples: PipelineSample[];
}

export interface PipelineItem {
  /** Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files. */
  accept?: string[];
  /** Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true. */
  keep_amqp?: boolean;
  /** The pipeline runs only on runtimes that have all of these labels. */
  labels?: Record<string, string>;
  /** copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both. */
  mode?: "copy" | "follow" | "copy_and_follow";
  /** Name of the pipeline. */
  name: string;
  /** Where bad records go. By default a bad record fails the task. */
  on_error?: OnError;
  /** Number of tasks for a queue source, 1 to 64. Defaults to 1. */
  parallel?: number;
  /** Where records go. */
  sink: Sink;
  /** Where records come from. Changing it requires a reset, except for tables, columns and credentials. */
  source: Source;
  /** Steps that each record passes, in order. */
  steps?: PipelinesStep[];
}

export interface PipelineList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Pipelines, by name. */
  pipelines: Pipeline[];
}

export interface PipelinePreview {
  /** Whether the definition can only be applied with a reset. */
  needs_reset?: boolean;
  /** Why the definition cannot be applied. */
  problem?: string;
  /** The file's definition, ready to be applied. */
  spec: Spec;
  /** The file in the layout in which the server returns files, for a diff. */
  text: string;
}

export interface PipelineSample {
  /** Age of the oldest change that was not committed. Absent if unknown. */
  lag?: string;
  /** Records read and committed per second since the previous sample. Absent if unknown. */
  rate?: number;
  /** Time of the sample. */
  time: string;
}

export interface PipelinesApplied {
  /** In a dry run, the fields that differ from the stored definition. */
  fields?: FieldChange[];
  /** What the request did, or would do in a dry run. */
  outcome: "created" | "updated" | "unchanged";
  /** The pipeline after the request. */
  pipeline: Pipeline;
  /** Effects of the definition that may be unintended. */
  warnings?: string[];
}

export interface PipelinesApplyBody {
  /** Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files. */
  accept?: string[];
  /** Validate the definition and report the outcome without storing it. */
  dry_run?: boolean;
  /** Apply only if the pipeline is at this revision. 0 requires that it does not exist. */
  if_revision?: number;
  /** Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true. */
  keep_amqp?: boolean;
  /** The pipeline runs only on runtimes that have all of these labels. */
  labels?: Record<string, string>;
  /** copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both. */
  mode?: "copy" | "follow" | "copy_and_follow";
  /** Where bad records go. By default a bad record fails the task. */
  on_error?: OnError;
  /** Number of tasks for a queue source, 1 to 64. Defaults to 1. */
  parallel?: number;
  /** Forget the position and start over. Required when the source or the mode changes. */
  reset?: boolean;
  /** Where records go. */
  sink: Sink;
  /** Where records come from. Changing it requires a reset, except for tables, columns and credentials. */
  source: Source;
  /** Steps that each record passes, in order. */
  steps?: PipelinesStep[];
}

export interface PipelinesDeleted {
  /** What could not be removed from databases, and how to remove it. */
  leftovers?: string[];
}

export interface PipelinesDifference {
  /** Table and primary key of a row, or the ID of an event. */
  key: string;
  /** missing from the sink, extra in the sink, or different. */
  kind: "missing" | "extra" | "different";
}

export interface PipelinesPreviewBody {
  /** Revision that the pipeline must be at. 0 requires that it does not exist. */
  if_revision?: number;
  /** Pipeline file in YAML or JSON, with this pipeline alone. */
  text: string;
}

export interface PipelinesProblem {
  /** Part of the definition that it concerns, such as source.postgres.tables. */
  field: string;
  /** How to fix it, such as an SQL statement. */
  fix?: string;
  /** What is wrong. */
  message: string;
}

export interface PipelinesRecopyBody {
  /** Tables or patterns, written as in the source's definition. */
  tables: string[];
}

export interface PipelinesSkipBody {
  /** Fingerprint of the bad record, so that no other record is skipped by mistake. */
  fingerprint: string;
}

export interface PipelinesStep {
  /** Replaces the data with this JSON value. */
  constant?: unknown;
  /** Keeps the records that match this EventBridge pattern. */
  filter?: unknown;
  /** jq program over the event. Each result becomes the data of one record. */
  jq?: string;
  /** Sets the data to what the source read. */
  original?: boolean;
  /** Passes the records through a plug-in of the runtime. */
  plugin?: Plugin;
  /** The first rule that matches names the topic, in place of the sink's. */
  route?: Route[];
  /** Replaces the data with this JSON value, in which JSONPath expressions are filled in from the event. */
  template?: unknown;
}

export interface PipelinesVerifyAfterBody {
  /** The field next of an earlier response, or 0 for the first differences. */
  after: string;
}

export interface Plugin {
  /** Settings for the plug-in, as any JSON value. */
  config?: unknown;
  /** Name that the runtime gives the plug-in. */
  name: string;
  /** Confidential settings for the plug-in. */
  secrets?: Record<string, Credential>;
}

export interface Point {
  /** Estimated number of spans. */
  count: number;
  /** Estimated number of failed spans. */
  errors: number;
  /** Median duration. */
  p50: string;
  /** 95th percentile of the duration. */
  p95: string;
  /** 99th percentile of the duration. */
  p99: string;
  /** Start of the step. */
  time: string;
}

export interface Policy {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Kind of objects. Default: all. */
  apply_to?: "all" | "queues" | "classic_queues" | "quorum_queues" | "exchanges";
  /** An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h. */
  definition: unknown;
  /** Name of the policy. */
  name: string;
  /** Whether it is an operator policy, which caps the limits of queues and of other policies. */
  operator?: boolean;
  /** Regular expression, which may match any part of a name. */
  pattern: string;
  /** Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0. */
  priority?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Time of the last change. */
  updated?: string;
  /** Virtual host of the policy. Default: /. */
  vhost?: string;
}

export interface PolicyItem {
  /** Kind of objects. Default: all. */
  apply_to?: "all" | "queues" | "classic_queues" | "quorum_queues" | "exchanges";
  /** An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h. */
  definition: unknown;
  /** Name of the policy. */
  name: string;
  /** Whether it is an operator policy, which caps the limits of queues and of other policies. */
  operator?: boolean;
  /** Regular expression, which may match any part of a name. */
  pattern: string;
  /** Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0. */
  priority?: number;
  /** Virtual host of the policy. Default: /. */
  vhost?: string;
}

export interface PolicyList {
  /** Whether the last change has yet to reach some queues or exchanges. */
  applying?: boolean;
  /** Policies and then operator policies, each sorted by name. */
  policies: Policy[];
}

export interface Polled {
  /** Runs that the worker must stop, because they were cancelled, timed out or were reassigned. */
  cancel?: string[];
  /** Results that were rejected. */
  refused?: RefusedRun[];
  /** Newly assigned runs. */
  runs?: Assignment[];
  /** Timeouts that replace those of the assignments, if the poll has set timeouts. */
  timeouts?: RunTimeout[];
}

export interface Port {
  /** Port name, such as grpc: 1 to 63 letters, digits and -. */
  name: string;
  /** Port number. */
  port: number;
}

export interface Preview {
  /** Next scheduled times. There are fewer than requested if the schedule ends. */
  times: DueTime[];
  /** Why the schedule may not do what its author expects: the years of a Quartz expression have passed. */
  warning?: string;
  /** Description of the schedule in plain language. */
  words: string;
}

export interface PreviewRequest {
  /** Area of the job, used for ~, jitter and calendars. Defaults to the root area, default. */
  area?: string;
  /** Number of scheduled times to return. Default 10. */
  count?: number;
  /** List the scheduled times after this time. Defaults to now. */
  from?: string;
  /** Name of the job, used for ~ and jitter. If schedule is omitted, this job's schedule is previewed. */
  job?: string;
  /** Language of the description and the warning. Default en. */
  lang?: "en" | "zh";
  /** Schedule to preview. */
  schedule?: Schedule;
}

export interface Problem {
  /** Stable, machine-readable error code. */
  code: string;
  /** Explanation of this error, with the field, value and limit. */
  detail: string;
  /** OAuth error code (RFC 6749, section 5.2). Only at /v1/auth/token. */
  error?: string;
  /** Copy of detail for OAuth libraries. Only at /v1/auth/token. */
  error_description?: string;
  /** Details of each individual error. */
  errors?: ProblemDetail[];
  /** Path of the request. */
  instance?: string;
  /** Request ID, also in the X-Request-Id header and the server log. */
  request_id?: string;
  /** Whether the request can be retried unchanged. */
  retryable: boolean;
  /** HTTP status code. */
  status: number;
  /** Summary of the error code. */
  title: string;
  /** URI reference of the code's documentation. */
  type: string;
}

export interface ProblemDetail {
  /** Name of the invalid field, parameter or setting. */
  field?: string;
  /** Advice on how to fix the error. */
  help?: string;
  /** Constraint that the value must satisfy. */
  limit?: string;
  /** Rejected value, truncated if long. */
  value?: string;
}

export interface Progress {
  /** True in the last message. */
  done?: boolean;
  /** Final results that this stream has not sent yet. */
  results: HostsResult[];
  /** Number of selected hosts. */
  total: number;
}

export interface PublicKeys {
  /** The current and upcoming signing keys, and earlier keys whose tokens are still valid. */
  keys: AccessKey2[];
}

export interface PublishDraftsRequest {
  /** If the caller has looked at one of the drafts that need review, fail unless it has looked at all of them as they are now. Also fail if a draft that it has seen in their groups is gone. */
  as_seen?: boolean;
  /** Schedule the release for this time (RFC 3339) instead of publishing immediately. */
  at?: string;
  /** Reason for the change. Maximum 256 bytes. Defaults to each draft's comment. */
  comment?: string;
  /** Publish even if that undoes later releases or breaks references. With at: schedule even stale drafts, and replace scheduled releases. This is audited. */
  force?: boolean;
  /** Items whose drafts to publish. */
  items: DraftOf[];
}

export interface Published {
  /** Number of messages ignored as duplicates. */
  duplicates?: number;
  /** Zero-based indexes of the duplicates. */
  duplicates_at?: number[];
  /** ID of each message. A duplicate has the ID of the original. */
  ids: string[];
  /** Store revision of the publish. */
  revision: number;
  /** Number of messages that were not routed to any queue. */
  unrouted?: number;
  /** Zero-based indexes of the unrouted messages. */
  unrouted_at?: number[];
}

export interface PutAnswer {
  /** Revision at which the key was created. */
  create_revision: number;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Previous version of the key, if requested. */
  prev?: Key;
  /** Revision of the write. */
  revision: number;
  /** Number of puts since the key was created, starting at 1. */
  version: number;
}

export interface PutOperation {
  /** Keep the current lease. The key must exist. */
  ignore_lease?: boolean;
  /** Keep the current value. The key must exist. */
  ignore_value?: boolean;
  /** Key to write. */
  key: string;
  /** ID of the lease to attach the key to. */
  lease?: string;
  /** Return the previous version of the key. */
  prev?: boolean;
  /** Value as UTF-8 text, as an alternative to value. */
  text?: string;
  /** Delete the key after this time, such as 30s. Cannot be combined with lease. */
  ttl?: string;
  /** Value in base64. */
  value?: string;
}

export interface Queue {
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Declaration of a queue that an AMQP client created. Its limits apply in addition to the others, and an update keeps it. */
  amqp?: AMQPQueue;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Consumer groups of the queue. The group without a name is the default group. */
  groups: MqGroup[];
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Name of the queue. */
  name: string;
  /** Whether the queue is paused: it accumulates messages, and none of its consumer groups delivers any. An update keeps it. */
  paused?: boolean;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Time of the last change. */
  updated?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export interface QueueItem {
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Consumer groups to create. Others stay, except for an unused default group. An empty name is the default group. */
  groups?: string[];
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Name of the queue; in another virtual host, amq.vhost/HOST/NAME. */
  name: string;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Keys of a policy that apply to this queue alone. */
  settings?: unknown;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export interface QueueList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Queues, sorted by name. */
  queues: Queue[];
}

export interface QueueWaiting {
  /** Name of the area. */
  area: string;
  /** Name of the worker queue. */
  queue: string;
  /** Number of waiting runs. */
  waiting: number;
  /** Number of workers that serve the queue. */
  workers: number;
}

export interface Quorum {
  alive: number;
  may_fail: number;
  needed: number;
  state: string;
  voters: number;
}

export interface Quota {
  /** Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit. */
  if_limits?: number[];
  /** Maximum total size of the keys and their current values, in bytes. */
  max_bytes?: number;
  /** Maximum number of keys. */
  max_keys?: number;
  /** Maximum open watches per node. */
  max_watches?: number;
  /** Fail if the prefix already has a quota. */
  new?: boolean;
  /** Key prefix that the quota applies to. Empty means all keys. */
  prefix: string;
  /** Maximum puts per second. */
  write_rate?: number;
}

export interface QuotaItem {
  /** Maximum total size of the keys and their current values, in bytes. Default: no limit. */
  max_bytes?: number;
  /** Maximum number of keys. Default: no limit. */
  max_keys?: number;
  /** Maximum open watches per node. Default: no limit. */
  max_watches?: number;
  /** Key prefix that the quota applies to. Empty means all keys. */
  prefix: string;
  /** Maximum puts per second. Default: no limit. */
  write_rate?: number;
}

export interface QuotaList {
  /** Quotas, sorted by prefix. */
  quotas: QuotaUse[];
}

export interface QuotaUse {
  /** Size of the keys and their current values, in bytes. */
  bytes: number;
  /** Size of the history that the keys have written since the quota was set, in bytes. It counts towards the store's size limit, not towards max_bytes, and compaction frees it. */
  history_bytes: number;
  /** Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit. */
  if_limits?: number[];
  /** Number of keys with the prefix. */
  keys: number;
  /** Maximum total size of the keys and their current values, in bytes. */
  max_bytes?: number;
  /** Maximum number of keys. */
  max_keys?: number;
  /** Maximum open watches per node. */
  max_watches?: number;
  /** Fail if the prefix already has a quota. */
  new?: boolean;
  /** Key prefix that the quota applies to. Empty means all keys. */
  prefix: string;
  /** Number of watches open on this node. */
  watches: number;
  /** Maximum puts per second. */
  write_rate?: number;
}

export interface RangeAnswer {
  /** Number of keys in the range, regardless of the limit. */
  count: number;
  /** Matching keys. */
  items: Key[];
  /** Whether the limit omitted further keys. */
  more: boolean;
}

export interface RangeOperation {
  /** Select all keys. */
  all?: boolean;
  /** Return only the number of keys. */
  count_only?: boolean;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Select a single key. */
  key?: string;
  /** Omit the values. */
  keys_only?: boolean;
  /** Maximum number of keys to return. 0 returns all. */
  limit?: number;
  /** Sort order. */
  order?: "ascending" | "descending";
  /** Select the keys with this prefix. */
  prefix?: string;
  /** Read at this revision. */
  revision?: number;
  /** Attribute to sort the keys by. */
  sort_by?: "key" | "version" | "create_revision" | "mod_revision" | "value";
  /** First key of the range (inclusive). */
  start?: string;
}

export interface RateSample {
  /** Acknowledgements per second. */
  acked: number;
  /** Deliveries per second, including redeliveries. */
  delivered: number;
  /** Messages per second that the group received from topics, including replays. */
  published: number;
  /** End of the sampled interval. */
  time: string;
}

export interface Rates {
  /** Samples, oldest first. */
  samples: RateSample[];
}

export interface RedirectRequest {
  /** Redirect only connections from this address or network, such as 10.2.0.0/16. An address with a port selects one connection. */
  address?: string;
  /** Redirect only this user's connections. */
  name?: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export interface Redirected {
  /** Number of connections that were told to reconnect. */
  clients: number;
}

export interface RefuseRequest {
  /** Address or network to block, such as 10.2.0.0/16. If name is also set, both must match. */
  address?: string;
  /** Duration of the block, up to 24h; 0s lifts it. */
  for: string;
  /** User to block. */
  name?: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export interface Refused {
  /** Error code: stale_token if the message was redelivered to another consumer, or not_found if it was already acknowledged, expired or purged. */
  code: string;
  /** The rejected receipt. */
  receipt: string;
}

export interface RefusedClient {
  /** Blocked address or network. */
  address?: string;
  /** Blocked user. */
  name?: string;
  /** Node that blocks the client. */
  node: string;
  /** When the block expires. */
  until: string;
}

export interface RefusedRun {
  /** Error code: stale_token if the run has been reassigned, or not_found if it no longer exists. */
  code: string;
  /** Description of the error. */
  message: string;
  /** ID of the run. */
  run: string;
}

export interface RegisterRequest {
  /** Client ID of the process, whose heartbeats keep all its instances alive. Default: one client per instance, derived from its area, service and ID. */
  client?: string;
  /** Require no heartbeats: the instances stay until they are deregistered or a health check removes them. */
  forever?: boolean;
  /** Instances to register, 1 to 1,000. */
  instances: Registration[];
  /** Fail if one of the instances already exists. Only for persistent instances. */
  new?: boolean;
  /** Time without a heartbeat after which the client's instances are removed. Default: 30s. */
  remove_after?: string;
  /** Tokens of the client's earlier registrations of these instances, in the same order. If set, an instance stays with a client that has registered it since. */
  tokens?: string[];
  /** Time without a heartbeat after which the client's instances become critical. Default: 15s. */
  unhealthy_after?: string;
}

export interface Registered {
  /** Registered instances, in request order. */
  instances: RegisteredInstance[];
  /** Interval at which to send heartbeats. */
  interval: string;
}

export interface RegisteredInstance {
  /** Area of the service. */
  area: string;
  /** ID of the client to which the instance belongs. Its heartbeats keep an ephemeral instance alive. */
  client: string;
  /** Instance ID. */
  id: string;
  /** Service name. */
  service: string;
  /** Token that identifies this registration in heartbeats. */
  token?: string;
}

export interface Registration {
  /** IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address. */
  addresses?: string[];
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Health checks, up to 64. The worst result determines the instance's status. */
  checks?: Check[];
  /** Opaque application data, up to 64 KiB. */
  data?: string;
  /** Keep the instance registered but send it no requests. */
  disabled?: boolean;
  /** Instance ID, unique within the service and area. Default: the first address and the port. */
  id?: string;
  /** Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes). */
  metadata?: Record<string, string>;
  /** Keep the instance until it is deregistered, regardless of its client. Changing it requires a leader, and health checks determine its status. */
  persistent?: boolean;
  /** Main port of the instance. Default: the first entry of ports. */
  port?: number;
  /** Named ports, up to 64. */
  ports?: Port[];
  /** Service name: 1 to 255 letters, digits, . _ - : or $; case-insensitive. */
  service: string;
  /** Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total. */
  tags?: string[];
  /** Version of the application, such as 1.4.2. */
  version?: string;
  /** Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests. */
  weight?: number;
  /** Zone in which the instance runs; callers in the same zone prefer it. */
  zone?: string;
}

export interface Release {
  /** Author of the change, as listener:principal. */
  actor: string;
  /** Action that created the release. */
  by: "publish" | "schedule" | "rollback" | "promote" | "import" | "clone" | "delete";
  /** Reason for the change. */
  comment?: string;
  /** Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are. */
  escapes?: boolean;
  /** Whether the content has references that end in |json. In a content without this flag, they are text. */
  filters?: boolean;
  /** For a rollback: the number of the restored release. */
  from?: number;
  /** For a promotion: the name of the promoted canary release. */
  gray?: string;
  /** SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one. */
  hash: string;
  /** Whether the release was imported. If so, its author, time and comment come from the archive. */
  imported?: boolean;
  /** Release number, starting at 1 for each item. */
  number: number;
  /** Whether the content references other items. */
  references?: boolean;
  /** Store revision of the change. */
  revision: number;
  /** Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets. */
  secret?: boolean;
  /** Size of the content, in bytes. */
  size: number;
  /** Time of the change (RFC 3339). */
  time: string;
  /** Content type: text, json, yaml, toml or properties. */
  type: string;
}

export interface ReleaseList {
  /** Releases, newest first. */
  releases: HostsRelease[];
}

export interface ReplyRequest {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** The reply_to of the request message. */
  reply_to: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
}

export interface Request {
  /** Steps to run, in order. Maximum txn.max_steps. */
  steps: Step[];
}

export interface RestartSpec {
  /** Restart when all processes of the app together use more memory than this, such as 512MiB. */
  memory?: string;
  /** Restart when one of these files changes. Absolute paths. */
  on_change?: string[];
  /** Restart after this many failed checks in a row. By default failed checks only take the instance out of discovery. */
  unhealthy?: number;
}

export interface RestoreBindingRequest {
  /** Field table of the arguments, in base64. */
  arguments?: string;
  /** Binding key, in base64. */
  key?: string;
  /** Name of the queue. */
  queue: string;
  /** Name of the topic. */
  topic: string;
}

export interface RestoreMessagesRequest {
  /** Store revision that created the group. If this and dropped still match, the group has lost nothing and gets nothing. */
  created?: number;
  /** The group's dropped and forwarded messages in the backup. */
  dropped?: number;
  /** Only report what is missing. */
  dry_run?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Where the messages were. Ready and unacknowledged ones are queued. */
  list: "queued" | "delayed" | "dead";
  /** Messages in the order of the list. */
  messages: BackupMessage[];
  /** Number of messages of the list before these. */
  offset?: number;
  /** Name of the queue. */
  queue: string;
  /** Store revision of the backup. The group remembers how far it has got in each list of it. */
  source?: number;
}

export interface RestoreQueueRequest {
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Set if an AMQP client declared the queue. */
  amqp?: AMQPDeclaration;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Whether each consumer group is paused, by its name. */
  groups?: Record<string, boolean>;
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Whether the queue is paused. */
  paused?: boolean;
  /** Name of the queue. */
  queue: string;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export interface RestoredMessages {
  /** For each message: restored, missing (a dry run, or no room), present, consumed or cancelled. */
  outcomes: string[];
}

export interface Result {
  /** Result of each operation that ran, in order. */
  results: OperationResult[];
  /** Revision of the key-value store. If the transaction changed a key, this is the revision of that change. */
  revision: number;
  /** Global store revision, shared by all services. */
  store_revision: number;
  /** Whether all conditions were true. */
  succeeded: boolean;
}

export interface ResultList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Results in the order of the hosts' names. */
  results: HostsResult[];
}

export interface Resumed {
  /** False if the cluster was already active. */
  was_held: boolean;
}

export interface Retry {
  /** Maximum delay between retries. Default 1h. */
  max_wait?: string;
  /** Maximum retries after the first attempt. Default 0. */
  most?: number;
  /** Delay before the first retry. It doubles with each further retry, plus up to 25% random jitter. Default 10s. */
  wait?: string;
}

export interface Revocation {
  /** Whether they were revoked too. */
  cascade: boolean;
  /** The credentials that the token created, directly or through others. Only an administrator of all users sees those of other users. */
  created: AccessCredential[];
}

export interface Role {
  /** Whether the role is built in and so cannot be changed. */
  built_in?: boolean;
  /** Description of the role. */
  description?: string;
  /** Number of entries at the end of rules that were granted through the etcd API. */
  etcd_rules?: number;
  /** Role name. */
  name: string;
  /** The role's rules, including permissions granted through the etcd API. */
  rules: string[];
  /** The rules that probably match nothing, with the likely corrections. */
  warnings?: string[];
}

export interface RoleItem {
  /** Description of the role. */
  description?: string;
  /** Role name. */
  name: string;
  /** The role's rules, such as allow read,write key/app/* */
  rules?: string[];
}

export interface RoleList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Roles, sorted by name. */
  roles: Role[];
}

export interface Rollback {
  /** Number of keys deleted. */
  deleted: number;
  /** Dry run only: the first keys that would be deleted. */
  deleted_keys?: string[];
  /** Dry run only: the first keys that would be written. */
  keys?: string[];
  /** Number of keys written. */
  put: number;
  /** Revision of the key-value store that the response reflects. */
  revision: number;
  stale?: Lag;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface RollbackRequest {
  /** Select all keys. */
  all?: boolean;
  /** Return the number of keys that would change, and the first of them, without changing anything. */
  dry_run?: boolean;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Fail if one of the keys changed after this key revision, such as that of a dry run. */
  if_unchanged_since?: number;
  /** Select a single key. */
  key?: string;
  /** Select the keys with this prefix. */
  prefix?: string;
  /** Key revision to restore the keys to. */
  revision?: number;
  /** First key of the range (inclusive). */
  start?: string;
  /** Store revision to restore the keys to, instead of revision. */
  store_revision?: number;
}

export interface Rollout {
  /** What the rollout is waiting for, or why it began. */
  note?: string;
  /** Current phase. */
  phase: "staging" | "canary" | "batches";
  /** Number of the release that hosts are moving to. */
  release: number;
  /** When the rollout began. */
  started: string;
  /** Number of hosts that have finished. */
  updated: number;
}

export interface RotateRequest {
  /** Rotate immediately and invalidate all access tokens. */
  now?: boolean;
}

export interface Route {
  /** Topic for the records that match. */
  topic: string;
  /** EventBridge pattern. */
  when: unknown;
}

export interface Routing {
  /** With the mode hash: the template of the hash key. Defaults to the job's name. */
  key?: string;
  /** Selection of the worker or host. any and least_busy: the one with the most free capacity. weighted: at random, by weight. hash: the same one for the same key while it is available. first: only the oldest one. failover: the first one with free capacity. all: every one, as parts of one run. shard: one for each shard of the run. Default any. */
  mode?: "any" | "round_robin" | "random" | "weighted" | "hash" | "least_busy" | "first" | "failover" | "all" | "shard";
  /** With the mode shard: the number of shards. Defaults to the number of workers when the run starts. */
  shards?: number;
}

export interface Rule {
  /** Client addresses or ranges, such as 10.1.2.3, 10.0.0.0/8 or 10.0.0.1-10.0.0.9. The client must match one of them. */
  ips?: string[];
  /** Required labels. For each label, the client must have one of the listed values. */
  labels?: Record<string, string[]>;
  /** Percentage of clients to select, from 0.01 to 100, by a stable hash of the client name. Default: all that match the other fields. */
  percent?: number;
}

export interface RuleList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Rules, by name. */
  rules: AlertsRule[];
}

export interface Run {
  /** Area of the job. */
  area: string;
  /** Number of the latest attempt, starting at 1. */
  attempt?: number;
  /** Trigger of the run. */
  cause: "schedule" | "hand" | "backfill" | "dependency";
  /** Number of scheduled times that this entry covers, if more than one. */
  count?: number;
  /** Scheduled time of the run. */
  due: string;
  /** End time of the run. */
  ended?: string;
  /** Name of the job. */
  job: string;
  /** Delay between the scheduled time and the dispatch or skip of the run. */
  late?: string;
  /** Whether a clock change shifted the scheduled time. */
  moved?: boolean;
  /** Time of the next attempt, if the run is waiting for a retry. */
  not_before?: string;
  /** Output of the run. A single run has its worker's whole result, up to the first 32 KiB. A list, or a run with another target, has the last 256 bytes. */
  output?: string;
  /** Whether output has reached its limit, and so may be incomplete. */
  output_truncated?: boolean;
  /** Parameters specific to this run. */
  params?: Record<string, string>;
  /** Parts of the run. Returned only when a single run is requested. */
  parts?: Run[];
  /** Progress in percent, if the worker reports it. */
  progress?: number;
  /** Reason why the run was skipped, is waiting or failed, as free text. */
  reason?: string;
  /** ID of the run. */
  run: string;
  /** For a part of a run: its shard number, starting at 0. */
  shard?: number;
  /** Number of parts of the run. */
  shards?: number;
  /** Start time of the latest attempt. */
  started?: string;
  /** Current state or final outcome of the run. */
  state: "waiting" | "running" | "succeeded" | "failed" | "timed_out" | "lost" | "killed" | "skipped";
  /** HTTP status code or exit status. */
  status?: number;
  /** Fencing token of the latest attempt. It increases with each attempt. */
  token?: number;
  /** Last scheduled time that this entry covers. */
  until?: string;
  /** Version of the job definition that the run uses. */
  version?: number;
  /** Name of the worker or node that executes or executed the run. */
  worker?: string;
}

export interface RunList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Runs, latest scheduled time first. */
  runs: Run[];
}

export interface RunTimeout {
  /** ID of the run. */
  run: string;
  /** Time that the attempt has left until its timeout. */
  timeout: string;
  /** Fencing token of the attempt. */
  token: number;
}

export interface RunningRun {
  /** Progress in percent. */
  progress?: number;
  /** ID of the run. */
  run: string;
  /** Fencing token of the attempt. */
  token: number;
}

export interface RuntimeList {
  /** Runtimes, by name. */
  runtimes: RuntimeStatus[];
}

export interface RuntimeStatus {
  /** Whether it has a directory for file connectors. */
  files?: boolean;
  /** Random ID of the process. */
  instance: string;
  /** Labels of the runtime. */
  labels?: Record<string, string>;
  /** Time of its last heartbeat. */
  last_seen: string;
  /** Name of the runtime. Several processes may share one. */
  name: string;
  /** Names of its plug-ins. */
  plugins?: string[];
  /** Version of the runtime protocol that it uses. */
  protocol?: number;
  /** Its tasks, as PIPELINE/INDEX. */
  tasks: string[];
}

export interface SASL {
  /** SASL mechanism. */
  mechanism: "plain" | "scram-sha-256" | "scram-sha-512";
  /** Password. */
  password: Credential;
  /** User name. */
  user: string;
}

export interface Sample {
  /** Share of all processors that was busy since the previous sample, 0 to 1. */
  cpu: number;
  /** Size of that file system, without the space that only root may use. */
  disk_bytes: number;
  /** Used space on the file system of the agent's data directory. */
  disk_used_bytes: number;
  /** Load average over one minute. */
  load: number;
  /** Size of the main memory. */
  memory_bytes: number;
  /** Memory in use, without caches. */
  memory_used_bytes: number;
  /** When the node received the sample. */
  time?: string;
}

export interface Sampling {
  /** Fail if the service already has a rate. */
  new?: boolean;
  /** Probability with which a trace is recorded, from 0 to 1. */
  rate: number;
  /** Name of the service. Omit it for the default of all services. */
  service?: string;
}

export interface SamplingItem {
  /** Probability with which a trace is recorded, from 0 to 1. */
  rate: number | null;
  /** Name of the service. Omit it for the default of all services. */
  service?: string;
}

export interface SamplingList {
  /** Rate of the services that are not listed. */
  default: number;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Services with a rate of their own, by name. */
  services: Sampling[];
}

export interface SamplingStrategy {
  /** Parameters of the strategy. */
  probabilisticSampling: SamplingStrategyProbabilisticStruct;
  /** Kind of the strategy. */
  strategyType: "PROBABILISTIC";
}

export interface SamplingStrategyProbabilisticStruct {
  /** Probability with which a trace is recorded, from 0 to 1. */
  samplingRate: number;
}

export interface SaveRequest {
  /** Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected. */
  allow_incomplete?: boolean;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export interface Schedule {
  /** Run this long after the previous run ends. */
  after_end?: string;
  /** Run once at this time. If it has passed when it is set, the job runs if it is under a minute late, and otherwise records it as missed. */
  at?: string;
  /** Cron expression with five fields (minute, hour, day of month, month, day of week), or six with seconds first. Supports names (MON, JAN), wrapping ranges (FRI-MON), L for last, FRI#3 for the third Friday, ~ for a value derived from the job's name, and macros such as @daily. If both day of month and day of week are set, either may match. Sunday is 0 or 7. Together with ?, L or #, write weekdays as names, because Quartz gives them other numbers. */
  cron?: string;
  /** Do not schedule runs after this time. */
  end?: string;
  /** Fixed interval between runs, at least 1s, counted from start or from the job's creation. */
  every?: string;
  /** Calendars whose days are excluded from the schedule. */
  exclude?: string[];
  /** Calendars to whose days the schedule is restricted. */
  include?: string[];
  /** Maximum delay added to each scheduled time. The delay is derived from the job's name, so it is constant for a job. Default 0s. */
  jitter?: string;
  /** Expression of the Quartz scheduler, instead of cron: second, minute, hour, day of month, month, day of week, and optionally the year (1970 to 2199). Sunday is 1, so 6L is the last Friday. Exactly one of the two day fields must be ?. */
  quartz?: string;
  /** Do not schedule runs before this time. */
  start?: string;
  /** Time zone of the cron or Quartz expression, such as Europe/Berlin. Default UTC. If a clock change skips a scheduled time, the job runs right after the change; if it repeats one, the job runs at the first occurrence. */
  zone?: string;
}

export interface Scheduled {
  /** Author of the change, as listener:principal. */
  actor: string;
  /** Time at which the content will be published. */
  at: string;
  /** Reason for the change. */
  comment?: string;
  /** Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are. */
  escapes?: boolean;
  /** Whether the content has references that end in |json. In a content without this flag, they are text. */
  filters?: boolean;
  /** SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one. */
  hash: string;
  /** Whether the content references other items. */
  references?: boolean;
  /** Store revision of the change. */
  revision: number;
  /** Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets. */
  secret?: boolean;
  /** Size of the content, in bytes. */
  size: number;
  /** Time of the change (RFC 3339). */
  time: string;
  /** Content type: text, json, yaml, toml or properties. */
  type: string;
}

export interface SchedulingAlarmSetBody {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Alert only on jobs in this area. Defaults to all areas. */
  area?: string;
  /** In responses: why it sends no notifications, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** Number of consecutive failed runs that triggers the alert. Default 1. */
  failures?: number;
  /** Alert only on jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Conditions to alert on: failed, late, skipped or missing. Defaults to all. */
  on?: string[];
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders until the job recovers, 1m to 720h. By default there are none. */
  repeat?: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Report a job as missing if no run has succeeded for this long. Default 0s (disabled). */
  silence?: string;
  /** Topic that receives each notification as a message, with the code as its routing key. */
  topic?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
}

export interface SchedulingBackfillBody {
  /** Return the scheduled times without starting runs. */
  dry_run?: boolean;
  /** Start of the period to backfill (inclusive). Required without run. */
  from?: string;
  /** Parameters for the backfill runs. */
  params?: Record<string, string>;
  /** ID of a run of this job to repeat, instead of from and until. The new run has its scheduled time and its parameters, and the job's current definition. */
  run?: string;
  /** End of the period to backfill (exclusive). It must not be in the future. Required without run. */
  until?: string;
}

export interface SchedulingCalendarSetBody {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15). */
  days: string[];
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Time of the last change. */
  updated?: string;
}

export interface SchedulingDeleted {
  /** Store revision of the deletion. */
  revision: number;
}

export interface SchedulingJobSetBody {
  /** Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends. */
  after?: Dependency[];
  /** Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid. */
  concurrency?: "allow" | "forbid" | "replace" | "queue";
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Send the output of runs by email. Requires the smtp settings. */
  email?: Email;
  /** Minimum number of runs retained in the history. Default 100. */
  keep_runs?: number;
  /** Labels for selecting jobs, such as team=shop. */
  labels?: Record<string, string>;
  /** Delay after which a run is reported as late. Default 1m. */
  late_after?: string;
  /** Concurrency limits that the job shares with other jobs. They must exist. */
  limits?: string[];
  /** Handling of missed scheduled times. */
  misfire?: Misfire;
  /** Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry. */
  on_lost?: "retry" | "fail";
  /** Default parameters. A single run can override them. */
  params?: Record<string, string>;
  /** With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1. */
  queue_most?: number;
  /** Retry policy for failed runs. */
  retry?: Retry;
  /** Selection of the worker or host for each run. */
  routing?: Routing;
  /** Schedule of the job. A job with neither schedule nor after runs only on demand. */
  schedule?: Schedule;
  /** Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none. */
  start_within?: string;
  /** Action that each run performs. */
  target: Target;
  /** Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout. */
  timeout?: string;
}

export interface SchedulingLimitSetBody {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Maximum concurrent runs. 0 blocks all runs. */
  most: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Number of runs that currently count towards the limit. */
  running?: number;
  /** Time of the last change. */
  updated?: string;
}

export interface SchedulingLog {
  /** Whether the run has finished, and no more lines will follow. */
  ended?: boolean;
  /** Whether lines are missing because they have expired, are on an unreachable node, or precede the newest 8 MiB of a tail. */
  gone?: boolean;
  /** Log lines in order. */
  lines: SchedulingLogLine[];
  /** Whether later lines did not fit into the 10,000 lines or 8 MiB from one node. To continue, set after to the last number. */
  more?: boolean;
}

export interface SchedulingLogLine {
  /** Attempt that wrote the line. */
  attempt?: number;
  /** Node that stores the line. */
  node?: string;
  /** Line number, for use in after. */
  number: number;
  /** Shard that wrote the line. */
  shard?: number;
  /** Text of the line. */
  text: string;
  /** Time at which the line was received. */
  time: string;
}

export interface SchedulingOverview {
  /** Number of jobs whose last run failed or was missed. */
  failing: number;
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Number of jobs. */
  jobs: number;
  /** Number of the failing jobs whose last run was missed. */
  missed?: number;
  /** Number of paused jobs. */
  paused: number;
  /** Worker queues that have waiting runs. */
  queues?: QueueWaiting[];
  /** Number of runs in progress. */
  running: number;
  /** Number of runs waiting for a worker, a concurrency limit, an earlier run or a retry. */
  waiting: number;
  /** Number of registered workers. */
  workers: number;
}

export interface SchedulingRegisterRequest {
  /** Area of the worker's queues. Defaults to the root area, default. */
  area?: string;
  /** Labels that describe the worker. */
  labels?: Record<string, string>;
  /** Display name of the worker, such as its host and process ID. */
  name?: string;
  /** Queues that the worker serves. Maximum 32. */
  queues: string[];
  /** Maximum concurrent runs of the worker. Default 1. */
  slots?: number;
  /** Weight of the worker in weighted routing. Default 1. */
  weight?: number;
}

export interface SchedulingRegistered {
  /** Whether all nodes accept timeouts in polls, and the outcomes timed_out and lost. */
  deadlines?: boolean;
  /** Time that the worker has to stop a run after its timeout or its cancellation. The run may then be handed on. */
  kill_grace?: string;
  /** Lease duration. If the worker does not poll for this long, its runs are lost. */
  lease: string;
  /** Whether all nodes accept trace_context in polls and in the stream of runs. */
  trace_context?: boolean;
  /** ID of the worker. */
  worker: string;
}

export interface SchedulingRollbackBody {
  /** Version to restore. */
  version: number;
}

export interface SchedulingRunBody {
  /** Parameters for this run. They override the job's parameters of the same name. */
  params?: Record<string, string>;
  /** W3C traceparent that the run passes to its target. Defaults to the HTTP header of that name. An invalid one is ignored. */
  traceparent?: string;
  /** W3C tracestate that accompanies traceparent. */
  tracestate?: string;
}

export interface SchedulingRunCompleteBody {
  /** Outcome of the run. Use timed_out if the worker stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded. */
  outcome?: "succeeded" | "failed" | "timed_out" | "lost";
  /** Output of the run. The run keeps the first 32 KiB, and its log keeps 1 MiB. */
  output?: string;
  /** Fencing token of the attempt. An outdated token is rejected with stale_token, because the run has been reassigned. */
  token: number;
}

export interface SchedulingWorkerList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Workers in order of registration, including the nodes that send requests. */
  workers: Worker[];
}

export interface SchedulingWorkerPollBody {
  /** Finished runs. Repeat them in each poll until a response arrives. */
  done?: DoneRun[];
  /** Drain the worker: it receives no new runs but keeps its current ones. */
  leaving?: boolean;
  /** Log output of the worker's runs since the previous poll. */
  log?: LogText[];
  /** Return immediately and without runs, for a worker that receives them from its stream. The running field then needs only the runs that report progress. */
  report_only?: boolean;
  /** All runs that the worker is executing. An assigned run that is not listed is redelivered; after 3 deliveries the attempt is lost. */
  running?: RunningRun[];
  /** Include the new timeouts of the running runs whose jobs have changed. */
  timeouts?: boolean;
  /** Include traceparent and tracestate in the assigned runs. */
  trace_context?: boolean;
  /** Maximum time to wait for runs or cancellations, such as 10s (a third of the default lease). Default 0s (do not wait). */
  wait?: string;
}

export interface Scope {
  /** Area assigned to matching clients. */
  area: string;
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Apply only if the scope is at this revision. 0 requires that it does not exist. */
  if_revision?: number;
  /** Name of the scope. */
  name: string;
  /** Fail if the scope already exists. */
  new?: boolean;
  /** Evaluation order: highest priority first, then by name. */
  priority?: number;
  /** Rule that selects the clients of the scope. */
  rule: Rule;
}

export interface ScopeItem {
  /** Area assigned to matching clients that specify none. */
  area: string;
  /** Name of the scope. */
  name: string;
  /** Evaluation order: highest priority first, then by name. Default: 0. */
  priority?: number;
  /** Rule that selects the clients of the scope. */
  rule: Rule;
}

export interface ScopeList {
  /** Scopes in evaluation order. */
  scopes: Scope[];
}

export interface SearchResults {
  /** How far a partial search got, such as values up to app/x. */
  looked_at?: string;
  /** With all: the token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** True if there may be more results, because the time or result limit was reached. */
  partial?: boolean;
  /** Results, best match first unless all is set. */
  results: Found[];
}

export interface Security {
  /** Certificate authorities (CAs) that the cluster trusts, oldest first. */
  authorities: Authority[];
  /** Cluster ID. */
  cluster_id: string;
  /** Unexpired invitations, without their join tokens. */
  invitations: Invitation[];
  /** ID of the cluster key that encrypts secrets. */
  key?: string;
  /** Certificates of the nodes that are alive. */
  nodes?: NodeCertificate[];
  /** Security phase. plain: nodes have no certificates. certificates: nodes are getting them. connections: nodes are replacing plaintext connections. secure: nodes accept only TLS from each other. */
  phase: "plain" | "certificates" | "connections" | "secure";
  /** What a change in progress is waiting for; absent if no change is in progress. */
  waits_for?: string;
}

export interface SecurityRequest {
  /** For change authority, with certificate and without key: the CA key stays outside the cluster, and certificates are signed manually. */
  by_hand?: boolean;
  /** For change authority: a CA certificate issued by your organisation, followed by its chain, as PEM. If omitted, the cluster generates a CA. */
  certificate?: string;
  /** Change to start. secure: issue certificates to an insecure cluster. authority: rotate the CA. key: rotate the cluster key. */
  change: "secure" | "authority" | "key";
  /** How long the old CA stays trusted after the last node has stopped using it. Default: 720h. */
  keep_old?: string;
  /** Private key of the CA certificate, as PEM. It is stored encrypted and never returned. */
  key?: string;
  /** For change authority: generate a self-signed CA even though the current one was issued externally. */
  self_signed?: boolean;
}

export interface Self {
  /** Index of the last log entry that is visible to reads on this node. */
  applied_index: number;
  /** Replicated cluster version. */
  cluster_version: number;
  /** Index of the last log entry stored in the state file; later entries are in the Raft log. */
  durable_index: number;
  /** Go version that built the binary. */
  go: string;
  /** Configured ID of the responding node. */
  id: string;
  /** Whether the node runs without authentication and TLS. */
  insecure: boolean;
  /** ID of the leader as known to this node; empty if there is none. */
  leader_id: string;
  /** Server mode: localswitch or cluster. */
  mode: string;
  /** Store revision. */
  revision: number;
  /** Problem with the state file's disk; absent if there is none. */
  storage?: string;
  /** Raft term. */
  term: number;
  /** Time since the node started, as a Go duration. */
  uptime: string;
  /** NekoQ version. */
  version: string;
}

export interface Service {
  /** Area of the service. */
  area: string;
  /** Load-balancing hint for clients. Default: weighted. */
  balance?: "weighted" | "round_robin" | "least_busy" | "hash";
  /** Default health check for instances that register without one. */
  check?: Check;
  /** Description of the service, up to 256 bytes. */
  description?: string;
  /** Number of instances whose status is passing or warning, and that are not offline. */
  healthy: number;
  /** Number of instances. */
  instances: number;
  /** Service name. */
  name: string;
  /** Number of instances that get no requests, whatever their status: they are disabled or draining, or have the weight 0. */
  offline?: number;
  /** Person or team that owns the service. */
  owner?: string;
  /** Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled. */
  protect?: number;
  /** Store revision of the definition, if there is one. */
  revision?: number;
  /** Tags of the service's instances. */
  tags?: string[];
}

export interface ServiceItem {
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Load-balancing hint for clients. Default: weighted. */
  balance?: "weighted" | "round_robin" | "least_busy" | "hash";
  /** Default health check for instances that register without one. */
  check?: Check;
  /** Description of the service, up to 256 bytes. */
  description?: string;
  /** Service name. */
  name: string;
  /** Person or team that owns the service. */
  owner?: string;
  /** Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled. */
  protect?: number;
}

export interface ServiceList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Changes when a service is added or removed or its tags change. Pass it as index with wait to block until then. */
  index: string;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Services, sorted by name and area. */
  services: Service[];
}

export interface ServiceSpec {
  /** Health check. */
  check?: CheckSpec;
  /** Port that the app listens on, also given as PORT. By default the agent picks a free one. */
  port?: number;
}

export interface Services {
  /** Whether every enabled component is serving. */
  ready: boolean;
  /** Why the node is not ready; absent if it is. */
  reason?: string;
  /** All components in start order, with disabled ones last. */
  services: Status[];
}

export interface Session {
  /** Path on this server to which the browser is redirected. */
  return?: string;
  /** The user's roles. */
  roles?: string[];
  /** Session token. Send it as Authorization: Bearer TOKEN. */
  token: string;
  /** When the session expires. */
  until: string;
  /** User name. */
  user: string;
}

export interface SessionEntry {
  /** Client address of the login. */
  address?: string;
  /** Time of the login. */
  created: string;
  /** Login method: password, oidc or device. */
  how: string;
  /** Session ID. */
  id: string;
  /** Whether this is the session of the current request. */
  own?: boolean;
  /** When the session expires. */
  until: string;
  /** User who logged in. */
  user: string;
}

export interface SessionList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Sessions, sorted by expiry, earliest first. */
  sessions: SessionEntry[];
}

export interface SetResponse {
  /** Generator name. */
  name: string;
  /** The next number. */
  next: string;
  /** The number that was next before. */
  previous: string;
  /** Names the nodes that did not confirm that they have dropped their blocks of a segment. */
  warning?: string;
}

export interface Setting {
  /** Default value of the setting. */
  default: string;
  /** Setting name, such as http.listen. */
  key: string;
  /** Whether SIGHUP reloads the setting; otherwise a change needs a restart. */
  live: boolean;
  /** Where the value came from. derived means computed from other settings, or set by the application that embeds the server. */
  origin: "default" | "file" | "environment" | "flag" | "derived";
  /** Name of the file, environment variable or flag that set the value. */
  source?: string;
  /** Description of the setting. */
  text: string;
  /** Effective value, in TOML syntax. */
  value: string;
}

export interface Settings {
  /** All settings. */
  settings: Setting[];
}

export interface Settled {
  /** Receipts that were rejected. */
  refused?: Refused[];
}

export interface SettledByID {
  /** Number of messages that are now ready, for a retry, or dead letters, for a rejection. */
  messages: number;
  /** The other messages. */
  skipped?: SkippedMessage[];
}

export interface Silence {
  /** In responses: its last author, as listener:principal. */
  actor?: string;
  /** Reason for the silence. */
  comment?: string;
  /** End of the silence, at most 366 days from now. */
  ends?: string;
  /** In requests: the length of the silence, instead of ends. */
  for?: string;
  /** Job whose alerts and email to silence, as NAME or AREA/NAME. A final * matches any ending; * alone matches all areas. */
  job?: string;
  /** Name of the silence. */
  name: string;
  /** Fail if the silence already exists and has not expired. */
  new?: boolean;
  /** Alert rule to silence. A final * matches any ending. Defaults to * if there is a target. */
  rule?: string;
  /** Start of the silence. Defaults to now. */
  starts?: string;
  /** In responses: whether it applies now. */
  state?: "pending" | "active" | "expired";
  /** Silence only the rule's alerts about this target. A final * matches any ending. */
  target?: string;
}

export interface SilenceList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Silences, by name. */
  silences: Silence[];
}

export interface SingleConsumer {
  /** Name of the consumer. */
  name: string;
  /** Node that stores its position. */
  node: string;
}

export interface Sink {
  /** A JSON Lines file in the runtime's directory, written at least once. */
  file?: FileSink;
  /** An HTTP endpoint, called at least once. */
  http?: HTTPSink;
  /** A Kafka topic, written at least once. */
  kafka?: Kafka;
  /** MySQL or MariaDB tables, written exactly once. */
  mysql?: DatabaseSink;
  /** A plug-in of the runtime, called at least once. */
  plugin?: Plugin;
  /** PostgreSQL tables, written exactly once. */
  postgres?: DatabaseSink;
  /** Queue to publish to, exactly once. Its name becomes the routing key. */
  queue?: string;
  /** Topic to publish to, exactly once. */
  topic?: string;
}

export interface SkipMQTTImportRequest {
  /** Name of the stream. */
  stream: "$MQTT_sess" | "$MQTT_owners" | "$MQTT_rmsgs" | "$MQTT_msgs" | "$MQTT_qos2in" | "$MQTT_out";
}

export interface SkippedMessage {
  /** Error code: not_found, failed_precondition if the message is running or blocked, or quota_exceeded if the queue has no room for a dead letter. */
  code: string;
  /** Explanation for people. */
  detail: string;
  /** ID of the message. */
  id: string;
}

export interface Source {
  /** Files in the runtime's directory. */
  file?: FileSource;
  /** Consumer group of queue. Defaults to the queue's default group. */
  group?: string;
  /** All partitions of a Kafka topic. */
  kafka?: Kafka;
  /** Rows and changes of MySQL or MariaDB tables. */
  mysql?: DatabaseSource;
  /** A plug-in of the runtime. */
  plugin?: Plugin;
  /** Rows and changes of PostgreSQL tables. */
  postgres?: DatabaseSource;
  /** Queue to consume. */
  queue?: string;
  /** Topic to consume, through a queue named pipeline-NAME that is created and deleted with the pipeline. */
  topic?: string;
}

export interface Space {
  /** Active space alerts: space_80, space_95 or no_space. */
  alarms: string[];
  /** Size of this node's state file, in bytes. */
  file_bytes: number;
  /** Bytes of the state file in use. The rest is reused, or reclaimed by defragmentation. */
  file_in_use_bytes: number;
  /** Size limit of the store, in bytes. */
  limit_bytes: number;
  /** Size of keys, values and history, in bytes. */
  used_bytes: number;
}

export interface SpaceLimit {
  /** Size limit of the store in bytes: at least 65536, or 0 for the default. */
  limit_bytes: number;
}

export interface Span {
  /** Attributes of the span. */
  attributes?: Attribute[];
  /** Number of attributes that the sender or a limit has dropped. */
  dropped_attributes?: number;
  /** Number of events that the sender or a limit has dropped. */
  dropped_events?: number;
  /** Number of links that the sender or a limit has dropped. */
  dropped_links?: number;
  /** Duration. */
  duration: string;
  /** Whether the status is an error. */
  error?: boolean;
  /** Events during the span, such as exceptions. */
  events?: SpanEvent[];
  /** OTLP flags. The low 8 bits are the W3C trace flags. */
  flags?: number;
  /** Kind of the span. */
  kind: "internal" | "server" | "client" | "producer" | "consumer";
  /** Related spans. */
  links?: SpanLink[];
  /** Message of the status. */
  message?: string;
  /** Name of the operation. */
  name: string;
  /** Whether the sender has set the status to OK. */
  ok?: boolean;
  /** ID of the parent span. */
  parent_id?: string;
  /** Attributes of the process that sent the span. */
  resource?: Attribute[];
  /** Number of dropped attributes of the resource. */
  resource_dropped_attributes?: number;
  /** Schema of the attributes of the resource. */
  resource_schema_url?: string;
  /** Name of the instrumentation scope. */
  scope?: string;
  /** Attributes of the instrumentation scope. */
  scope_attributes?: Attribute[];
  /** Number of dropped attributes of the scope. */
  scope_dropped_attributes?: number;
  /** Schema of the data of the scope. */
  scope_schema_url?: string;
  /** Version of the instrumentation scope. */
  scope_version?: string;
  /** Name of the service. */
  service: string;
  /** ID of the span. */
  span_id: string;
  /** Start time. */
  start: string;
  /** W3C trace state. */
  trace_state?: string;
}

export interface SpanEvent {
  /** Attributes of the event. */
  attributes?: Attribute[];
  /** Number of attributes that the sender or a limit has dropped. */
  dropped_attributes?: number;
  /** Name of the event. */
  name: string;
  /** Time of the event. */
  time: string;
}

export interface SpanLink {
  /** Attributes of the link. */
  attributes?: Attribute[];
  /** Number of attributes that the sender or a limit has dropped. */
  dropped_attributes?: number;
  /** OTLP flags. The low 8 bits are the W3C trace flags. */
  flags?: number;
  /** ID of the other span. */
  span_id: string;
  /** ID of the other trace. */
  trace_id: string;
  /** W3C trace state. */
  trace_state?: string;
}

export interface Spec {
  /** Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files. */
  accept?: string[];
  /** Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true. */
  keep_amqp?: boolean;
  /** The pipeline runs only on runtimes that have all of these labels. */
  labels?: Record<string, string>;
  /** copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both. */
  mode?: "copy" | "follow" | "copy_and_follow";
  /** Where bad records go. By default a bad record fails the task. */
  on_error?: OnError;
  /** Number of tasks for a queue source, 1 to 64. Defaults to 1. */
  parallel?: number;
  /** Where records go. */
  sink: Sink;
  /** Where records come from. Changing it requires a reset, except for tables, columns and credentials. */
  source: Source;
  /** Steps that each record passes, in order. */
  steps?: PipelinesStep[];
}

export interface StaleWarning {
  /** Release that the content was prepared from. 0 if there was none, or if it is no longer known. */
  base: number;
  /** Changes from base to latest, in unified diff format. Omitted if they are secret, exceed 16 KiB, or the caller may not read the item. */
  diff?: string;
  /** Last of the releases that the content undoes. */
  latest: number;
  /** The warning as a sentence. */
  message: string;
  /** The stale content: draft, scheduled or gray:NAME, or release if this request has published it. */
  which: string;
}

export interface Stamp {
  /** Author of the change, as listener:principal. */
  actor: string;
  /** Reason for the change. */
  comment?: string;
  /** Store revision of the change. */
  revision: number;
  /** Time of the change (RFC 3339). */
  time: string;
}

export interface Status {
  error?: string;
  name: string;
  needs: string[];
  off_reason?: string;
  /** Setting that enables or disables the component. Absent if it is always enabled. */
  setting?: string;
  since: string;
  state: string;
}

export interface StatusChange {
  /** Instance ID. */
  id: string;
  /** Reason for the change. */
  reason?: string;
  /** New status of the instance. */
  status: "passing" | "warning" | "critical" | "registered" | "deregistered" | "removed";
  /** When this node observed the change. */
  time: string;
}

export interface Step {
  /** Name of the operation, such as mq.publish. */
  do: string;
  /** Request of the operation. */
  with?: unknown;
}

export interface StopSpec {
  /** Time between that signal and SIGKILL, 1ms to 24h. Defaults to 10s. */
  grace?: string;
  /** Signal no other process while the main process runs. Use it for a shell script that keeps its program running for a while after the signal. */
  main_first?: boolean;
  /** Signal that asks the processes of the app to end: SIGTERM (the default), SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH or SIGKILL. The prefix SIG is optional. */
  signal?: string;
}

export interface StoredPackage {
  /** Who uploaded it last. */
  actor: string;
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
  /** Whether a release uses it. If none does, it is deleted hosts.package_grace after its upload. */
  in_use: boolean;
  /** Size in bytes. */
  size: number;
  /** When it was last uploaded. */
  uploaded: string;
}

export interface Stream {
  bytes: number;
  messages: number;
  name: string;
}

export interface StreamAges {
  /** Time of the full backup to which the streams return; absent if no backup has any. */
  as_of?: string;
  /** Streams that existed, but that no full backup has; the first 1,000 by name. */
  missing?: string[];
  /** Streams that return to an earlier full backup, because the later ones lack them; the first 1,000 by name. */
  older?: OlderStream[];
}

export interface Streams {
  /** Up to 100 of the streams that are unhealthy or exceptions, the worst first. */
  affected: PeerStream[];
  /** Streams that tolerate fewer failures than quorum.may_fail. */
  exceptions: number;
  /** Streams whose messages were lost. */
  lost: number;
  /** Streams without a leader, which cannot be written or read. */
  no_leader: number;
  /** Number of streams and event logs. */
  total: number;
  /** Streams that lack a current replica. */
  under_replicated: number;
}

export interface Subscriber {
  /** Address of the subscriber. */
  address?: string;
  /** Protocol that the subscriber uses: rest, native, dns or consul. */
  door: string;
  /** Time of the subscriber's last query. */
  last: string;
  /** Name of the subscriber, or its address if it gave none. */
  name: string;
  /** Node that the subscriber queries. */
  node: string;
  /** Service that the subscriber queries. */
  service: string;
  /** Number of the subscriber's open streams and long polls. */
  watches: number;
}

export interface Subscribers {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Subscribers, sorted by service and name. */
  subscribers: Subscriber[];
}

export interface SyncedStreams {
  /** Last sequence of each stream of which the node has a replica. */
  last_sequences: Record<string, number>;
}

export interface SystemMaintenanceBody {
  /** Enter maintenance even if no other node would be left to serve requests, or a stream needs this node. */
  force?: boolean;
  /** True enters maintenance mode; false leaves it. */
  on: boolean;
  /** Reason for the maintenance, shown to other operators; up to 256 bytes. */
  reason?: string;
}

export interface SystemMemberPromoteBody {
  caught_up?: boolean;
}

export interface Taken {
  /** Messages in delivery order. Empty if none arrived in time. */
  messages: MqMessage[];
  /** Whether the consumer should receive only as many messages as it can start at once. Prefetched messages would become dead letters in a crash, as with a max_deliveries of 1, or would use up the queue's max_unacked. A stream never sets it. */
  no_prefetch?: boolean;
  /** Whether the consumer group or its queue is paused. */
  paused?: boolean;
}

export interface Target {
  /** Run a program on a node. The program must be listed in that node's scheduling.commands. */
  command?: CommandTarget;
  /** Run a command or call a processor on enrolled hosts. The run fails unless it succeeds on every host. */
  hosts?: HostsTarget;
  /** Send an HTTP request. */
  http?: HTTPTarget;
  /** Publish a message to a topic. */
  message?: MessageTarget;
  /** Assign the run to a worker process, such as a Go function registered through the client. */
  worker?: WorkerTarget;
}

export interface TargetGroup {
  /** Attributes of the instance, as labels that start with __meta_nekoq_. */
  labels: Record<string, string>;
  /** Address and port of the instance. */
  targets: string[];
}

export interface TargetSchema {
  /** Statements to run in the sink's database. They leave existing tables and types as they are, but add the cascading foreign keys of a MySQL source. */
  sql: string;
}

export interface Task {
  /** User who started the task, as listener:name. */
  actor: string;
  /** Units of work completed, such as keys. */
  done: number;
  ended?: string;
  /** Error, if the task failed. */
  error?: TaskError;
  /** Task ID, which begins with the ID of its node. */
  id: string;
  /** Name of the operation, such as warehouse.delete_range. */
  operation: string;
  /** Response of the operation. Omitted in task lists. */
  result?: unknown;
  started: string;
  state: "running" | "done" | "failed" | "cancelled";
  /** Request that started the task. Empty for a user who may not make it. */
  subject: string;
  /** Human-readable description of the operation. */
  summary: string;
  /** Total units of work. Absent while unknown. */
  total?: number;
}

export interface TaskError {
  /** Error code. */
  code: string;
  /** Error message. */
  detail: string;
}

export interface TaskList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Tasks of one node, newest first. A node keeps its last 100 finished tasks until it restarts. */
  tasks: Task[];
}

export interface TaskStatus {
  /** Records that wait in a queue or Kafka topic. */
  backlog?: number;
  /** Whether a copy is under way. */
  copying?: boolean;
  /** Number of the task, from 0. */
  index: number;
  /** Age of the oldest change that is not committed yet. 0 means unknown during a copy and outside the state running, unless queue_empty is set. */
  lag: string;
  /** Most recent error, even if the task has recovered. */
  last_error?: string;
  /** Time of last_error. */
  last_error_at?: string;
  /** Whether the source is a queue that has no messages. */
  queue_empty?: boolean;
  /** Records read per second, since the previous heartbeat. */
  rate: number;
  /** Time to read a batch, including the wait for records. */
  read?: Timing;
  /** Why the state is pending or failed. If it is running, what it waits for, or the limit that its steps keep exceeding. */
  reason?: string;
  /** Bytes of the database's log that the replication slot holds back. */
  retained_bytes?: number;
  /** Name of the runtime that holds the task. */
  runtime?: string;
  /** Observed state. */
  state: "pending" | "starting" | "running" | "stopped" | "complete" | "failed";
  /** Time that the steps take for a batch. */
  steps?: Timing;
  /** Fencing token of the current assignment. */
  token?: number;
  /** Bytes of the source's files that are not committed yet. */
  unread_bytes?: number;
  /** What the source or the sink waits for while it holds records back. */
  waiting?: string;
  /** Time to write and commit a batch. */
  write?: Timing;
}

export interface Timeline {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Jobs with runs in the period, sorted by area and name. */
  jobs: JobRuns[];
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
}

export interface Timing {
  /** Longest duration. */
  max: string;
  /** Mean duration. */
  mean: string;
}

export interface Token {
  /** Who created the token. */
  actor?: string;
  /** When the token was created. */
  created: string;
  /** When the token expires. */
  expires?: string;
  /** Token ID: the part after nqt_. */
  id: string;
  /** Label that describes the token's purpose. */
  name?: string;
  /** Rules that restrict the token to a subset of its user's permissions. */
  rules?: string[];
  /** User whose permissions the token has. */
  user: string;
}

export interface TokenList {
  /** True if the caller may list only its own tokens. */
  filtered?: boolean;
  /** API tokens, sorted by ID. */
  tokens: Token[];
}

export interface Topic {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Topic that receives the messages that match no binding. */
  alternate?: string;
  /** Whether the topic rejects publishes with no_binding, because it has never had a binding, and has neither retention nor an alternate that has had one. */
  awaits_binding?: boolean;
  /** Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Declaration of a topic that is an AMQP exchange. An update keeps it. */
  exchange?: Exchange;
  /** Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits. */
  keep_age?: string;
  /** Maximum bytes retained for replay. Default 0 (no limit). */
  keep_bytes?: number;
  /** Maximum number of messages retained for replay. Default 0 (no limit). */
  keep_messages?: number;
  /** Messages retained for replay. For an event log, they may be a few seconds old, and are omitted if its stream does not respond. */
  kept?: Kept;
  /** Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue. */
  kind?: "queue" | "log";
  /** Delivery guarantee. Default at_least_once. */
  level?: "at_least_once" | "at_most_once" | "exactly_once";
  /** Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it. */
  max_message_bytes?: number;
  /** Name of the topic. */
  name: string;
  /** Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none. */
  order_by?: string;
  /** Delayed and prepared messages that count towards no queue. */
  pending?: Pending;
  /** Producer groups allowed to publish. Empty allows all. */
  producers?: string[];
  /** Store revision of the last change. */
  revision?: number;
  /** Messages that were not routed to any queue. */
  unrouted?: Unrouted;
  /** Time of the last change. */
  updated?: string;
}

export interface TopicItem {
  /** Topic that receives the messages that match no binding. */
  alternate?: string;
  /** Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits. */
  keep_age?: string;
  /** Maximum bytes retained for replay. Default 0 (no limit). */
  keep_bytes?: number;
  /** Maximum number of messages retained for replay. Default 0 (no limit). */
  keep_messages?: number;
  /** Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue. */
  kind?: "queue" | "log";
  /** Delivery guarantee. Default at_least_once. */
  level?: "at_least_once" | "at_most_once" | "exactly_once";
  /** Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it. */
  max_message_bytes?: number;
  /** Name of the topic; in another virtual host, amq.vhost/HOST/NAME. */
  name: string;
  /** Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none. */
  order_by?: string;
  /** Producer groups allowed to publish. Empty allows all. */
  producers?: string[];
}

export interface TopicList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Topics, sorted by name. */
  topics: Topic[];
}

export interface Trace {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** Spans by start time. One that was sent twice appears once. */
  spans: Span[];
  /** ID of the trace. */
  trace_id: string;
  /** Whether the trace has more than the 10,000 spans or 8 MiB that are returned. */
  truncated?: boolean;
}

export interface TraceList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Whether the search reached its limit of work before the start of the period. Narrow the query. */
  incomplete?: boolean;
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** The longest matching span of each trace. */
  traces: TraceMatch[];
}

export interface TraceMatch {
  /** Duration of the span. */
  duration: string;
  /** Whether the span failed. */
  error?: boolean;
  /** Name of the span. */
  operation: string;
  /** Service of the span, if the request names none. */
  service?: string;
  /** Start time of the span. */
  start: string;
  /** ID of the trace. */
  trace_id: string;
}

export interface TracesSamplingSetBody {
  /** Probability with which a trace is recorded, from 0 to 1. */
  rate: number;
  /** Name of the service. Omit it for the default of all services. */
  service?: string;
}

export interface TracesServiceList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Nodes that did not respond. Their share of the data is missing. */
  missing_nodes?: string[];
  /** Services with spans or logs, by name. The figures are those of their requests: server, consumer and root spans, except waits for work. Client and producer spans without a parent count only for a service that has no other requests in the period. */
  services: NamedFigures[];
}

export interface TransferRequest {
  to?: string;
}

export interface TreeChild {
  /** Whether the child is a folder. */
  folder?: boolean;
  /** For a folder: the number of keys in it, counted up to 1000. */
  keys?: number;
  /** For a key: the ID of its lease, if any. */
  lease?: string;
  /** For a key: the revision of its last change. */
  mod_revision?: number;
  /** Whether the folder has more than 1000 keys. */
  more?: boolean;
  /** Name without the prefix. A folder's name ends with the delimiter. */
  name: string;
  /** Name in base64, if it is not valid UTF-8. */
  name_base64?: string;
  /** For a key: the size of its value, in bytes. */
  size?: number;
}

export interface TreeLevel {
  /** Keys and folders directly below the prefix. */
  children: TreeChild[];
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Whether more children exist. Use after to continue. */
  more: boolean;
  /** Prefix that was listed. */
  prefix: string;
  /** Revision of the key-value store that the response reflects. */
  revision: number;
  stale?: Lag;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface Tried {
  /** What the steps yield, in order. A sample that is filtered out has no result. */
  results: TryResult[];
}

export interface TryRequest {
  /** Samples: CloudEvents in the JSON format, or any other JSON values as the data of events. */
  events: unknown[];
  /** Pipeline that the steps are for, which need not exist. Without it, the caller needs write access to all pipelines. */
  pipeline?: string;
  /** Steps to run. */
  steps: PipelinesStep[];
}

export interface TryResult {
  /** Why the record is bad. */
  error?: string;
  /** The record as a CloudEvent. */
  event?: unknown;
  /** Zero-based index of the sample that it comes from. */
  sample: number;
  /** Topic that a route step chose. */
  topic?: string;
}

export interface Txn {
  /** Operations to run if a condition is false. */
  else?: Operation[];
  /** Conditions. If all are true, the operations in then run; otherwise those in else run. */
  if?: Condition[];
  /** Reject the transaction with stale_token unless these fencing tokens are still current. */
  if_holding?: Held[];
  /** Operations to run if all conditions are true. */
  then?: Operation[];
}

export interface Unrouted {
  /** Routing key of the last unrouted message. */
  key?: string;
  /** Publish time of the last unrouted message. */
  last: string;
  /** Number of unrouted messages. */
  messages: number;
}

export interface Unseen {
  /** Configuration key. */
  key: string;
  /** Items with this key, in order of precedence. */
  levels: Level[];
}

export interface UpdateRequest {
  /** Batch of the migration. */
  fence: Fence;
  /** Objects to track, or to stop tracking. */
  objects?: MigrationObject[];
  /** Next phase. By default the phase stays. */
  phase?: string;
}

export interface UpdateSpec {
  /** Hosts that are updated at a time, such as 2 or 25%. Defaults to 1. */
  batch?: string;
  /** Number of hosts that get a release first. Defaults to 0. */
  canary?: number;
  /** Time limit of each step on each host. Defaults to 5m. */
  deadline?: string;
  /** How long an instance must stay healthy before its update is complete. Defaults to 10s. */
  healthy_for?: string;
  /** Whether the rollout continues after a healthy canary (auto, the default) or waits to be promoted (manual). */
  promote?: string;
}

export interface Uplink {
  /** Addresses of the parent, from the token. */
  addresses?: string[];
  /** IDs of the clusters above this one, from the root to the parent, as last reported. */
  ancestors?: string[];
  /** When the cluster was attached. */
  attached?: string;
  /** Why the link is not connected. */
  error?: string;
  /** ID of this cluster in the tree. Absent if it has never been part of one. */
  id?: string;
  /** Name of this cluster among the parent's hosts. */
  name?: string;
  /** State of the link. A restore from a backup detaches the cluster and leaves the state restored. */
  state: "detached" | "restored" | "connecting" | "connected";
}

export interface Upload {
  /** True if the package is stored, so that a release can use it. */
  complete: boolean;
  /** Node that holds the upload. Name it in the requests for further parts. */
  node: string;
  /** Number of bytes that have arrived. The next part starts here. */
  offset: number;
}

export interface User {
  /** Description of the user. */
  description?: string;
  /** Whether the user is disabled and so has no permissions. */
  disabled?: boolean;
  /** Roles granted by the user's last single sign-on login. */
  given?: string[];
  /** User name. */
  name: string;
  /** Networks from which the user may connect; a leading ! denies a network. */
  networks?: string[];
  /** Whether the user can log in with a password. */
  password: boolean;
  /** The user's roles. */
  roles: string[];
}

export interface UserGroup {
  /** Description of the group. */
  description?: string;
  /** Members of the group: users, and service accounts as service/NAME. */
  members: string[];
  /** Group name. */
  name: string;
  /** Roles that every member inherits. */
  roles: string[];
}

export interface UserGroupItem {
  /** Description of the group. */
  description?: string;
  /** Complete list of its members: users, and service accounts as service/NAME. */
  members?: string[];
  /** Name of the group. */
  name: string;
  /** Complete list of the roles that its members get. */
  roles?: string[];
}

export interface UserGroupList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Groups, sorted by name. */
  groups: UserGroup[];
}

export interface UserItem {
  /** Description of the account. */
  description?: string;
  /** Disable the account. Without this field, a disabled account stays so. */
  disabled?: boolean;
  /** Name of the account. */
  name: string;
  /** Networks from which it may connect; a leading ! denies one. Default: all. */
  networks?: string[];
  /** Password; an empty one removes it. Without this field, the user keeps the password. */
  password?: string;
  /** Complete list of its roles. */
  roles?: string[];
}

export interface UserList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Users, sorted by name. */
  users: User[];
}

export interface ValidateRequest {
  /** Name of the area. */
  area?: string;
  /** Content to validate. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Name of the group. */
  group?: string;
  /** Key of the item. Its extension determines the content type if none is given or stored. */
  key?: string;
  /** Validate stored content instead of submitted content: release, draft, scheduled, gray:NAME or a release number. */
  which?: string;
}

export interface Validity {
  /** Whether the error is about a reference, or about an item that refers to this one. The content can then still be saved as a draft, or published with force. */
  breaks_dependant?: boolean;
  /** Content type used for validation. */
  content_type: string;
  /** Validation error, with its position. */
  error?: string;
  /** Warnings about references, such as one that resolves only in other areas. They do not prevent publishing. */
  problems?: string[];
  /** For content with references: the content that a client in the item's area would receive. */
  resolved?: string;
  /** For submitted content: whether it would be secret if it were published without the field secret. */
  secret?: boolean;
  /** Whether the content could be published. */
  valid: boolean;
}

export interface Value {
  /** Content with references resolved. */
  content: string;
  /** Type of the content. */
  content_type: string;
  /** Hash of the content type and content. */
  hash: string;
  /** Configuration key. */
  key: string;
  /** With explain: all items that could provide the value, in order of precedence. */
  levels?: Level[];
  /** Item and release that provide the value. */
  origin: Origin;
  /** Problems of the value: unresolved references, which are left unchanged in the content, or a result that is invalid or violates the schema. */
  problems?: string[];
  /** Store revision of the release. */
  revision: number;
  /** Whether the value is secret or references a secret. With explain, its content is omitted. */
  secret?: boolean;
}

export interface Verdict {
  /** Whether the action is allowed. */
  allowed: boolean;
  /** Group from which the user inherits that role. Empty if the user has the role directly. */
  group?: string;
  /** The decision as a sentence. */
  reason: string;
  /** Role that contains the deciding rule. */
  role?: string;
  /** The deciding rule. Empty if no rule matches, in which case the action is denied. */
  rule?: string;
}

export interface Verified {
  /** Records that differ, at most 1,000. Empty if source and sink agree. */
  differences: PipelinesDifference[];
  /** Records that the source and the steps yield. */
  expected: number;
  /** Records in the sink. */
  found: number;
  /** Whether more records differ than are listed. */
  more?: boolean;
  /** With more: the value of after with which verify-after lists the following differences. */
  next?: string;
}

export interface Version {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Changes from the previous version. */
  diff?: Line[];
  /** Store revision of the last change. */
  revision?: number;
  /** Job definition in this version. */
  spec: JobSpec;
  /** Time of the last change. */
  updated?: string;
  /** Version number. */
  version: number;
}

export interface VersionList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Versions, newest first. The last 20 are retained. */
  versions: Version[];
}

export interface VirtualHost {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Type of the durable AMQP queues that are declared without x-queue-type. Default: classic. */
  default_queue_type?: "classic" | "quorum";
  /** Whether it is being deleted. */
  deleting?: boolean;
  /** Description for people. */
  description?: string;
  /** Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_bytes?: number;
  /** Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_connections?: number;
  /** Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_queues?: number;
  /** Name of the virtual host. */
  name: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Labels for people. */
  tags?: string[];
  /** Time of the last change. */
  updated?: string;
  /** What it uses of its limits, if the request asked for usage. */
  usage?: VirtualHostUsage;
}

export interface VirtualHostItem {
  /** Type of the durable AMQP queues that are declared without x-queue-type. Default: classic. */
  default_queue_type?: "classic" | "quorum";
  /** Description for people. */
  description?: string;
  /** Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_bytes?: number;
  /** Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_connections?: number;
  /** Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_queues?: number;
  /** Name of the virtual host. */
  name: string;
  /** Labels for people. */
  tags?: string[];
}

export interface VirtualHostList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** Virtual hosts, sorted by name. */
  vhosts: VirtualHost[];
}

export interface VirtualHostUsage {
  /** Size of its ready, unacknowledged, delayed, prepared and retained messages and its dead letters, in bytes. */
  bytes: number;
  /** Number of its connections on the node that has the most. */
  connections: number;
  /** Whether a node did not report its connections. */
  incomplete?: boolean;
  /** Number of its queues. */
  queues: number;
}

export interface WaitingDraft {
  /** Name of the area. */
  area: string;
  /** User who last changed the content. */
  author: string;
  /** Revision, time and comment of the last time that the draft was saved. */
  changed: Stamp;
  /** Whether it is a drafted deletion, which is carried out by deleting the item. */
  deletion?: boolean;
  /** Differences from the release, in unified diff format. A sentence replaces them if they are secret, if the contents exceed 2 MiB, or if the caller may not read them. */
  diff: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Set if only a user other than the author can publish it: the group that requires review. */
  review?: string;
  /** Revision of the item. Pass it as if_revision to publish exactly this draft. */
  revision: number;
  /** Whether the draft is secret. */
  secret?: boolean;
  /** For a stale draft: which releases it undoes. */
  warning?: string;
}

export interface WarehouseCreateRequest {
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Name of the area: dot-separated parts of letters, digits, _ or -. */
  name: string;
  /** Parent area. Defaults to the root area, default. */
  parent?: string;
}

export interface WarehouseDone {
  /** Store revision of the change. */
  revision: number;
}

export interface WarehouseElectionAcquireBody {
  /** Name of the caller, such as host1:4711. Other clients can see it. */
  holder: string;
  /** Lease to attach the claim to. If omitted, the server grants a lease with the given ttl. */
  lease?: string;
  /** Keep the place in the queue if the wait expires. */
  stay?: boolean;
  /** TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease. */
  ttl?: string;
  /** Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately. */
  wait?: string;
}

export interface WarehouseLockAcquireBody {
  /** Name of the caller, such as host1:4711. Other clients can see it. */
  holder: string;
  /** Lease to attach the claim to. If omitted, the server grants a lease with the given ttl. */
  lease?: string;
  /** Keep the place in the queue if the wait expires. */
  stay?: boolean;
  /** TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease. */
  ttl?: string;
  /** Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately. */
  wait?: string;
}

export interface WarehouseQuotaSetBody {
  /** Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit. */
  if_limits?: number[];
  /** Maximum total size of the keys and their current values, in bytes. */
  max_bytes?: number;
  /** Maximum number of keys. */
  max_keys?: number;
  /** Maximum open watches per node. */
  max_watches?: number;
  /** Key prefix that the quota applies to. Empty means all keys. */
  prefix: string;
  /** Maximum puts per second. */
  write_rate?: number;
}

export interface WarehouseStatus {
  /** Total size of the keys and their current values, in bytes. */
  bytes: number;
  /** Compaction revision. Reads at older revisions are rejected. 0 if the store was never compacted. */
  compact_revision: number;
  /** Number of keys in the store. */
  keys: number;
  /** Revision of the key-value store that the response reflects. */
  revision: number;
  stale?: Lag;
  /** Global store revision, shared by all services. */
  store_revision: number;
}

export interface WarehouseStep {
  /** Name of the area. */
  area: string;
  /** Action for the item: create, change, skip (it already exists) or same (it already has this content). */
  did: "create" | "change" | "skip" | "same";
  /** For a stale draft, import or clone: the changes that it undoes, as in an item's warnings. Only the first 64 have one. */
  diff?: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** What an import omitted from the item, what it does to another user's draft, or which releases a stale content undoes. */
  warning?: string;
}

export interface Webhook {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: why its messages wait, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it. */
  disabled?: boolean;
  /** In responses: the reason why the endpoint receives no messages or fails all of them. */
  error?: string;
  /** Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw. */
  format?: "raw" | "cloudevents";
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged. */
  headers?: Record<string, string>;
  /** Apply only if the webhook is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Fail if the consumer group already has a webhook. */
  new?: boolean;
  /** DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake. */
  origin?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Maximum concurrent requests, from 1 to 100. Default 4. */
  parallel?: number;
  /** In responses: the end of a pause that the endpoint requested with Retry-After. */
  paused_until?: string;
  /** Second signing key for key rotation: requests carry both signatures. It is never returned. */
  previous_secret?: string;
  /** Name of the queue. */
  queue: string;
  /** In responses: whether its messages wait because its queue or its consumer group is paused. */
  queue_paused?: boolean;
  /** Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit). */
  rate?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned. */
  secret?: string;
  /** Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged. */
  signed?: boolean;
  /** Request timeout, from 100ms to 10m. Default 10s. */
  timeout?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each message as a POST request. A 2xx response acknowledges the message. */
  url: string;
}

export interface WebhookItem {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: why its messages wait, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it. */
  disabled?: boolean;
  /** In responses: the reason why the endpoint receives no messages or fails all of them. */
  error?: string;
  /** Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw. */
  format?: "raw" | "cloudevents";
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged. */
  headers?: Record<string, string>;
  /** Apply only if the webhook is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Label for the reader of the manifest, and the default of queue. */
  name?: string;
  /** Fail if the consumer group already has a webhook. */
  new?: boolean;
  /** DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake. */
  origin?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Maximum concurrent requests, from 1 to 100. Default 4. */
  parallel?: number;
  /** In responses: the end of a pause that the endpoint requested with Retry-After. */
  paused_until?: string;
  /** Second signing key for key rotation: requests carry both signatures. It is never returned. */
  previous_secret?: string;
  /** Name of the queue. */
  queue: string;
  /** In responses: whether its messages wait because its queue or its consumer group is paused. */
  queue_paused?: boolean;
  /** Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit). */
  rate?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned. */
  secret?: string;
  /** Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged. */
  signed?: boolean;
  /** Request timeout, from 100ms to 10m. Default 10s. */
  timeout?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each message as a POST request. A 2xx response acknowledges the message. */
  url: string;
}

export interface WebhookList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Webhooks, sorted by queue. */
  webhooks: Webhook[];
}

export interface Worker {
  /** Area of the worker's queues. */
  area?: string;
  /** Number of runs that the worker is executing. */
  busy: number;
  /** Labels that describe the worker. */
  labels?: Record<string, string>;
  /** Display name of the worker. */
  name?: string;
  /** Whether the worker is a NekoQ node, which sends requests and messages. */
  node?: boolean;
  /** Queues that the worker serves. */
  queues?: string[];
  /** Time at which the worker registered. */
  since: string;
  /** Maximum concurrent runs of the worker. */
  slots: number;
  /** Weight of the worker in weighted routing. */
  weight?: number;
  /** ID of the worker. */
  worker: string;
}

export interface WorkerInfo {
  /** When the lease expires unless it is extended, in RFC 3339. */
  expires?: string;
  /** Whether the lease is active. */
  held: boolean;
  /** High-water time, in RFC 3339: no ID with this worker number has a later time. */
  high_water: string;
  /** Current or last holder of the worker number. */
  holder: string;
  /** Worker number. */
  number: number;
  /** Fencing token: the store revision at which the number was acquired; 0 after it is released. */
  token: number;
}

export interface WorkerList {
  /** True if items were omitted because the caller lacks permission to read them. */
  filtered?: boolean;
  /** Token for the next page. Absent on the last page. */
  next_page_token?: string;
  /** All worker numbers that have ever been used. */
  workers: WorkerInfo[];
}

export interface WorkerTarget {
  /** Template of the worker's input. Defaults to the run's parameters as JSON. */
  input?: string;
  /** Worker queue, in the job's area. */
  queue: string;
}

export interface Written {
  /** Revision at which the key was created. */
  create_revision: number;
  /** Name of the key. */
  key: string;
  /** ID of the lease that the key is attached to, if any. */
  lease?: string;
  /** Revision at which the key was last changed. */
  mod_revision: number;
  /** Mod revision of the replaced version. 0 if the key is new. */
  prev_revision: number;
  /** Revision of this write, which is the key's new mod revision. */
  revision: number;
  /** Global store revision, usable as a fencing token. */
  store_revision: number;
  /** Number of puts since the key was created, starting at 1. */
  version: number;
}

/** List firing and recently resolved alerts. */
export type AlertsListInput = Record<string, never>;

export type AlertsListOutput = AlertList;

/** List the alerts of one rule. */
export interface AlertsRuleAlertsInput {
  /** Name of the alert rule. */
  name: string;
}

export type AlertsRuleAlertsOutput = AlertList;

/** Delete an alert rule. */
export interface AlertsRuleDeleteInput {
  /** Name of the alert rule. */
  name: string;
}

export type AlertsRuleDeleteOutput = undefined;

/** Get an alert rule. */
export interface AlertsRuleGetInput {
  /** Name of the alert rule. */
  name: string;
}

export type AlertsRuleGetOutput = AlertsRule;

/** List alert rules. */
export type AlertsRuleListInput = Record<string, never>;

export type AlertsRuleListOutput = RuleList;

/** Create or update an alert rule. */
export interface AlertsRuleSetInput {
  /** Name of the alert rule. */
  name: string;
  /** Fail if the rule already exists. */
  new?: boolean;
  /** Apply only if the rule is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Threshold: a fraction for error_rate and disk, seconds for p99 and oldest_message, and messages for backlog and dead_letters. Defaults to 0.9 for disk, and otherwise to 0; p99 and oldest_message require it. A manifest file may give them a duration such as 500ms or 10m. */
  above?: number;
  /** In responses: why it is not evaluated, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** How long the condition must hold before the alert fires, up to 24h. Defaults to 5m for pipeline_stalled, and otherwise to 0s. */
  for?: string;
  /** Condition to watch. */
  on: "error_rate" | "p99" | "backlog" | "dead_letters" | "oldest_message" | "pipeline_failed" | "pipeline_stalled" | "host_offline" | "disk" | "crash_loop" | "rollback" | "backup_failed";
  /** For error_rate and p99: the operation to watch. Defaults to the service's requests. */
  operation?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders while an alert fires, 1s to 720h. By default there are none. */
  repeat?: string;
  /** In lists: the store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Service, queue, pipeline, host or app to watch. By default each one is watched, and has its own alert. */
  target?: string;
  /** Topic that receives each notification as a message, with the state as its routing key. */
  topic?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
  /** For error_rate and p99: the period that is evaluated, 1m to 24h. Defaults to 5m. */
  window?: string;
}

export type AlertsRuleSetOutput = AlertsRule;

/** Send a test notification. */
export interface AlertsRuleTestInput {
  /** Name of the alert rule. */
  name: string;
}

export type AlertsRuleTestOutput = undefined;

/** End and delete a silence. */
export interface AlertsSilenceDeleteInput {
  /** Name of the silence. */
  name: string;
}

export type AlertsSilenceDeleteOutput = undefined;

/** List silences. */
export type AlertsSilenceListInput = Record<string, never>;

export type AlertsSilenceListOutput = SilenceList;

/** Create or replace a silence. */
export interface AlertsSilenceSetInput {
  /** Name of the silence. */
  name: string;
  /** Fail if the silence already exists and has not expired. */
  new?: boolean;
  /** In responses: its last author, as listener:principal. */
  actor?: string;
  /** Reason for the silence. */
  comment?: string;
  /** End of the silence, at most 366 days from now. */
  ends?: string;
  /** In requests: the length of the silence, instead of ends. */
  for?: string;
  /** Job whose alerts and email to silence, as NAME or AREA/NAME. A final * matches any ending; * alone matches all areas. */
  job?: string;
  /** Alert rule to silence. A final * matches any ending. Defaults to * if there is a target. */
  rule?: string;
  /** Start of the silence. Defaults to now. */
  starts?: string;
  /** In responses: whether it applies now. */
  state?: "pending" | "active" | "expired";
  /** Silence only the rule's alerts about this target. A final * matches any ending. */
  target?: string;
}

export type AlertsSilenceSetOutput = Silence;

/** Create or update an app. */
export interface AppsApplyInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** Fail if the app already exists. */
  new?: boolean;
  /** If this is the definition that was last applied, do not undo a rollback or a stop, and do not repeat a failed release. Manifests are applied this way. */
  if_changed?: boolean;
  /** A command that runs once before each release, such as a database migration. */
  before_release?: HookSpec;
  /** Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar. */
  command?: string[];
  /** Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign. */
  env?: Record<string, string>;
  /** Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them. */
  files?: Record<string, string>;
  /** Message types that the app handles as a processor. */
  handles?: string[];
  /** The app runs on the hosts in its area or below it that have all of these labels. */
  hosts?: Record<string, string>;
  /** SHA-256 of an uploaded package by platform, such as linux/amd64, or any. */
  package?: Record<string, string>;
  /** If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar. */
  package_file?: string;
  /** Reasons for a restart, besides the end of the process. */
  restart?: RestartSpec;
  /** Registers the app in discovery. */
  service?: ServiceSpec;
  /** How the processes are stopped. */
  stop?: StopSpec;
  /** How releases are rolled out. */
  update?: UpdateSpec;
  /** User to run as, who may also call through the app's sidecar. Defaults to the agent's user. */
  user?: string;
  /** Services to call through the sidecar. Each gives a variable such as ORDERS_URL. */
  uses?: string[];
}

export type AppsApplyOutput = AppliedApp;

/** Stop and delete an app and its history. */
export interface AppsDeleteInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsDeleteOutput = undefined;

/** Get an app with its rollout and instances. */
export interface AppsGetInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsGetOutput = App;

/** List apps. */
export interface AppsListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Only apps in this area. */
  area?: string;
  /** Only apps that select this host. */
  host?: string;
}

export type AppsListOutput = AppList;

/** Read the logs of an app from its hosts. */
export interface AppsLogsInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Only this host. */
  host?: string;
  /** Number of last lines from each host that has no cursor, 1 to 10000. Defaults to 100. */
  lines?: number;
  /** Cursors of an earlier response, to get only what was written since. */
  after?: string[];
}

export type AppsLogsOutput = Logs;

/** Continue a rollout after its canary. */
export interface AppsPromoteInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsPromoteOutput = App;

/** List the last 20 releases of an app. */
export interface AppsReleasesInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsReleasesOutput = ReleaseList;

/** Restart an app in batches, or start a stopped one. */
export interface AppsRestartInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsRestartOutput = App;

/** Roll an app back. */
export interface AppsRollbackInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** Apply only if the app is at this revision. */
  if_revision?: number;
  /** Number of the release to return to. Defaults to the last completed one during a rollout, and else to the one that the current release replaced. */
  release?: number;
}

export type AppsRollbackOutput = App;

/** Stop an app on all hosts. */
export interface AppsStopInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
}

export type AppsStopOutput = App;

/** Watch an app. */
export interface AppsWatchInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type AppsWatchOutput = App;

/** Create an area. */
export interface AreasCreateInput {
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Name of the area: dot-separated parts of letters, digits, _ or -. */
  name: string;
  /** Parent area. Defaults to the root area, default. */
  parent?: string;
}

export type AreasCreateOutput = Area;

/** Create an area. */
export interface AreasCreatePutInput {
  /** Name of the area: dot-separated parts of letters, digits, _ or -. */
  name: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Parent area. Defaults to the root area, default. */
  parent?: string;
}

export type AreasCreatePutOutput = Area;

/** Delete an area. */
export interface AreasDeleteInput {
  /** Name of the area. */
  name: string;
  /** Apply only if the area is at this revision. */
  if_revision?: number;
}

export type AreasDeleteOutput = Deleted;

/** Get an area. */
export interface AreasGetInput {
  /** Name of the area. */
  name: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type AreasGetOutput = Area;

/** List the ancestors of an area. */
export interface AreasLevelsInput {
  /** Name of the area. */
  name: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type AreasLevelsOutput = Levels;

/** List or watch areas. */
export interface AreasListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only the direct children of this area. */
  parent?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Tree revision that the caller already has; only later changes are returned. If omitted, the whole tree is returned first. */
  revision?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type AreasListOutput = AreaList | Change;

/** Move an area or change its description. */
export interface AreasUpdateInput {
  /** Name of the area. */
  name: string;
  /** Apply only if the area is at this revision. */
  if_revision?: number;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** New parent area. */
  parent?: string;
}

export type AreasUpdateOutput = Area;

/** Export the audit log as JSON lines. */
export interface AuditExportInput {
  /** Filter by actor, such as alice. */
  who?: string;
  /** Filter by listener, such as http or etcd. */
  door?: string;
  /** Filter by client address, without a port. */
  from?: string;
  /** Filter by resource kind, as named in rules: key, config, topic, job, auth, system and so on. */
  kind?: string;
  /** Filter by resource name. Without kind, KIND/NAME is also accepted, as in rules. */
  name?: string;
  /** Filter by prefix of the resource name. */
  prefix?: string;
  /** Filter by action: create, change, delete, publish, run, read and so on. The past tense, such as deleted, is also accepted. */
  action?: string;
  /** Return only completed (done) or only rejected (refused) requests. */
  result?: string;
  /** Return only entries at or after this time. */
  since?: string;
  /** Return only entries before this time. */
  until?: string;
  /** Return only the change with this store revision. */
  revision?: number;
  /** Return only the entries of this request. */
  request_id?: string;
  /** Return only entries with a higher sequence number. */
  after?: number;
}

export type AuditExportOutput = Uint8Array;

/** List audit log entries. */
export interface AuditListInput {
  /** Filter by actor, such as alice. */
  who?: string;
  /** Filter by listener, such as http or etcd. */
  door?: string;
  /** Filter by client address, without a port. */
  from?: string;
  /** Filter by resource kind, as named in rules: key, config, topic, job, auth, system and so on. */
  kind?: string;
  /** Filter by resource name. Without kind, KIND/NAME is also accepted, as in rules. */
  name?: string;
  /** Filter by prefix of the resource name. */
  prefix?: string;
  /** Filter by action: create, change, delete, publish, run, read and so on. The past tense, such as deleted, is also accepted. */
  action?: string;
  /** Return only completed (done) or only rejected (refused) requests. */
  result?: "done" | "refused";
  /** Return only entries at or after this time. */
  since?: string;
  /** Return only entries before this time. */
  until?: string;
  /** Return only the change with this store revision. */
  revision?: number;
  /** Return only the entries of this request. */
  request_id?: string;
  /** Serve the request from this node's local state (stale read). */
  stale?: boolean;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type AuditListOutput = Lines;

/** Verify the integrity of the audit log. */
export interface AuditVerifyInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Head hash from an earlier verification; it must still be part of the chain. */
  head?: string;
}

export type AuditVerifyOutput = AuditVerdict;

/** Get an access token. */
export interface AuthAccessTokenInput {
  /** Intended recipient of the token, such as the service you will call. Only that recipient accepts it. Default: nekoq, the servers. */
  audience?: string;
  /** ID of a service account key. */
  key?: string;
  /** Arbitrary string. A proof is accepted only once; a different nonce gives a different proof. */
  nonce?: string;
  /** Hex-encoded HMAC-SHA256 of key, time and nonce, joined by newlines (no trailing newline), keyed with the secret. */
  proof?: string;
  /** Refresh token returned with an earlier access token. */
  refresh_token?: string;
  /** The key's secret. Alternatively, send time and proof. */
  secret?: string;
  /** Time of the proof in Unix seconds. It must be within auth.proof_window of the server's clock. */
  time?: number;
}

export type AuthAccessTokenOutput = AccessToken;

/** Delete a service account. */
export interface AuthAccountDeleteInput {
  /** Service account name. */
  service: string;
}

export type AuthAccountDeleteOutput = undefined;

/** List service accounts with their keys. */
export type AuthAccountListInput = Record<string, never>;

export type AuthAccountListOutput = AccountList;

/** Self-register a service account. */
export interface AuthAccountRegisterInput {
  /** Service account name. */
  service: string;
}

export type AuthAccountRegisterOutput = NewKey;

/** Create or update a service account. */
export interface AuthAccountSetInput {
  /** Service account name. */
  service: string;
  /** Fail if the account already exists. */
  new?: boolean;
  /** Description of the account, up to 256 bytes. */
  description?: string;
  /** Disable the account, which then has no permissions. */
  disabled?: boolean;
  /** Apply only if the account has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Networks and addresses from which the account may connect; a leading ! denies one. An empty list allows all. */
  networks?: string[];
  /** Complete list of the account's roles. */
  roles?: string[];
}

export type AuthAccountSetOutput = Account;

/** Check a permission and show the deciding rule. */
export interface AuthCanInput {
  /** User to check. Default: the caller. */
  user?: string;
  /** Action to check. */
  action?: "read" | "watch" | "write" | "delete" | "draft" | "publish" | "consume" | "admin";
  /** Resource as written in rules, such as key/app/db. */
  resource?: string;
  /** Listener on which the request would arrive. Default: http, or nats for the kind mqtt. */
  door?: string;
  /** Client address from which the request would come. Without user, the default is the caller's address. */
  from?: string;
  /** MQTT client ID, for which %c stands in rules of the kind mqtt. */
  client_id?: string;
}

export type AuthCanOutput = Verdict;

/** Sign a client certificate for a user. */
export interface AuthCertificateCreateInput {
  /** User name. */
  user: string;
  /** PEM certificate signing request for an ECDSA P-256 key. Everything in it except the public key is ignored. */
  request: string;
  /** Validity period of the certificate, at most one year. Default: 90 days. For a user who logs in through single sign-on, the default and the maximum are 30 days. */
  ttl?: string;
}

export type AuthCertificateCreateOutput = Certificate;

/** Start a device login. */
export type AuthDeviceInput = Record<string, never>;

export type AuthDeviceOutput = Device;

/** Wait for a device login to complete. */
export interface AuthDeviceSessionInput {
  /** The device_code returned when the login started. */
  device_code: string;
  /** The interval that was last returned, in seconds. Default: 5. More than 60 is taken as 60. */
  interval?: number;
}

export type AuthDeviceSessionOutput = DeviceSession;

/** Disable authentication. */
export type AuthDisableInput = Record<string, never>;

export type AuthDisableOutput = AccessSelf;

/** Enable authentication. */
export interface AuthEnableInput {
  /** Password for user root, if that user does not exist yet. */
  password?: string;
}

export type AuthEnableOutput = AccessSelf;

/** Delete a user group. */
export interface AuthGroupDeleteInput {
  /** Group name. */
  group: string;
}

export type AuthGroupDeleteOutput = undefined;

/** List groups with their members and roles. */
export type AuthGroupListInput = Record<string, never>;

export type AuthGroupListOutput = UserGroupList;

/** Create or update a user group. */
export interface AuthGroupSetInput {
  /** Group name. */
  group: string;
  /** Fail if the group already exists. */
  new?: boolean;
  /** Members to add; other members are unchanged. */
  add?: string[];
  /** Description of the group, up to 256 bytes. */
  description?: string;
  /** Apply only if the group has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Complete list of members, up to 10,000: users, and service accounts as service/NAME. */
  members?: string[];
  /** Members to remove; other members are unchanged. */
  remove?: string[];
  /** Complete list of the group's roles. */
  roles?: string[];
}

export type AuthGroupSetOutput = UserGroup;

/** Import a batch of users and roles. */
export interface AuthImportInput {
  /** Roles to delete. */
  delete_roles?: string[];
  /** Users to delete. */
  delete_users?: string[];
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Label that marks the users and roles of this migration. */
  origin: string;
  /** Roles to create or replace. */
  roles?: ImportedRole[];
  /** Users and service accounts to create or replace. */
  users?: ImportedUser[];
}

export type AuthImportOutput = undefined;

/** List the digests of imported users and roles. */
export interface AuthImportDigestsInput {
  /** Label that marks the users and roles of a migration. */
  origin?: string;
}

export type AuthImportDigestsOutput = AccountDigests;

/** Create a service account key. */
export interface AuthKeyCreateInput {
  /** Service account name. */
  service: string;
  /** Lifetime of the key. Default: no expiry. */
  ttl?: string;
}

export type AuthKeyCreateOutput = NewKey;

/** Delete a service account key. */
export interface AuthKeyDeleteInput {
  /** Service account name. */
  service: string;
  /** Key ID. */
  key: string;
  /** Also revoke the API tokens and service account keys that the key created, directly or through others. */
  cascade?: boolean;
  /** Keep the API tokens and service account keys that the key created. If it has created some, the request fails without this or cascade, unless it is sent with one of them. */
  keep_created?: boolean;
}

export type AuthKeyDeleteOutput = undefined;

/** Log in with a password. */
export interface AuthLoginInput {
  /** The user's password. */
  password?: string;
  /** A token to use instead of user and password. The token itself becomes the session, with its rules and expiry. */
  token?: string;
  /** User name. */
  user?: string;
}

export type AuthLoginOutput = Session;

/** Log out. */
export type AuthLogoutInput = Record<string, never>;

export type AuthLogoutOutput = undefined;

/** Start an OpenID Connect login. */
export interface AuthOidcInput {
  /** Path on this server to which the browser is redirected after login. Default: /portal/. */
  return?: string;
}

export type AuthOidcOutput = undefined;

/** Complete an OpenID Connect login. */
export interface AuthOidcCallbackInput {
  /** Set by the provider. */
  code?: string;
  /** Set by the provider. */
  state?: string;
  /** Set by the provider. */
  error?: string;
  /** Set by the provider. */
  error_description?: string;
}

export type AuthOidcCallbackOutput = undefined;

/** Change your own password. */
export interface AuthPasswordInput {
  /** New password, up to 1,024 bytes. */
  new: string;
  /** Current password. */
  old: string;
}

export type AuthPasswordOutput = undefined;

/** Get the public keys that verify access tokens. */
export type AuthPublicKeysInput = Record<string, never>;

export type AuthPublicKeysOutput = PublicKeys;

/** Delete a role. */
export interface AuthRoleDeleteInput {
  /** Role name. */
  role: string;
}

export type AuthRoleDeleteOutput = undefined;

/** List roles with their rules. */
export type AuthRoleListInput = Record<string, never>;

export type AuthRoleListOutput = RoleList;

/** Create or update a role. */
export interface AuthRoleSetInput {
  /** Role name. */
  role: string;
  /** Fail if the role already exists. */
  new?: boolean;
  /** Description of the role, up to 256 bytes. */
  description?: string;
  /** Apply only if the role has exactly these rules, in the order of a response. */
  if_rules?: string[];
  /** The role's rules, such as allow read,write key/app/* */
  rules: string[];
}

export type AuthRoleSetOutput = Role;

/** Rotate the signing key for access tokens. */
export interface AuthRotateInput {
  /** Rotate immediately and invalidate all access tokens. */
  now?: boolean;
}

export type AuthRotateOutput = PublicKeys;

/** Show what rules cover, without saving them. */
export interface AuthRulesExplainInput {
  /** Rules, such as allow read,write key/app/* */
  rules: string[];
}

export type AuthRulesExplainOutput = Explanations;

/** Get the caller's identity and the authentication status. */
export type AuthSelfInput = Record<string, never>;

export type AuthSelfOutput = AccessSelf;

/** End a session. */
export interface AuthSessionEndInput {
  /** Session ID. */
  id: string;
}

export type AuthSessionEndOutput = undefined;

/** List sessions. */
export interface AuthSessionListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only this user's sessions. */
  user?: string;
}

export type AuthSessionListOutput = SessionList;

/** Create an API token. */
export interface AuthTokenCreateInput {
  /** Label that describes the token's purpose. */
  name?: string;
  /** Rules that restrict the token, at least one. Default: all permissions of its user. */
  rules?: string[];
  /** Lifetime of the token. Default: no expiry. For a user who logs in through single sign-on, the default and the maximum are 30 days. It ends with the token or key that creates it, unless the caller is an administrator of the user and at most one of them uses single sign-on. */
  ttl?: string;
  /** User whose permissions the token has. Default: the caller. */
  user?: string;
}

export type AuthTokenCreateOutput = NewToken;

/** Revoke an API token. */
export interface AuthTokenDeleteInput {
  /** Token ID: the part after nqt_. */
  id: string;
  /** Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already. */
  cascade?: boolean;
  /** Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them. */
  keep_created?: boolean;
}

export type AuthTokenDeleteOutput = undefined;

/** List API tokens. */
export type AuthTokenListInput = Record<string, never>;

export type AuthTokenListOutput = TokenList;

/** Revoke an API token, and list the credentials that it created. */
export interface AuthTokenRevokeInput {
  /** Token ID: the part after nqt_. */
  id: string;
  /** Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already. */
  cascade?: boolean;
  /** Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them. */
  keep_created?: boolean;
}

export type AuthTokenRevokeOutput = Revocation;

/** Delete a user. */
export interface AuthUserDeleteInput {
  /** User name. */
  user: string;
}

export type AuthUserDeleteOutput = undefined;

/** List users. */
export type AuthUserListInput = Record<string, never>;

export type AuthUserListOutput = UserList;

/** End all sessions of a user. */
export interface AuthUserSessionsEndInput {
  /** User name. */
  user: string;
}

export type AuthUserSessionsEndOutput = undefined;

/** Create or update a user. */
export interface AuthUserSetInput {
  /** User name. */
  user: string;
  /** Fail if the user already exists. */
  new?: boolean;
  /** Description of the user, up to 256 bytes. */
  description?: string;
  /** Disable the user, who then has no permissions. */
  disabled?: boolean;
  /** Apply only if the user has exactly these roles, in the order of a response. */
  if_roles?: string[];
  /** Networks and addresses from which the user may connect; a leading ! denies one. An empty list allows all. */
  networks?: string[];
  /** New password; "" removes it, so that the user can authenticate only with tokens. */
  password?: string;
  /** Complete list of the user's roles. root, system:operator, system:reader and system:runtime are built in. */
  roles?: string[];
}

export type AuthUserSetOutput = User;

/** Get the CA certificates that clients should trust. */
export type AuthoritiesInput = Record<string, never>;

export type AuthoritiesOutput = Uint8Array;

/** List a node's backups and the result of the last one. */
export interface BackupListInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type BackupListOutput = Backups;

/** Write a backup to a node's backup directory. */
export interface BackupSaveInput {
  /** Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected. */
  allow_incomplete?: boolean;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type BackupSaveOutput = File;

/** Get the lag of the backups, and the periods that can be restored. */
export interface BackupStatusInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type BackupStatusOutput = BackupStatus;

/** Download an online backup. */
export interface BackupTakeInput {
  /** ID of the node that takes the backup. Default: the node that receives the request. */
  node?: string;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Exclude the JetStream streams. */
  no_streams?: boolean;
  /** Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected. */
  allow_incomplete?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type BackupTakeOutput = Uint8Array;

/** Upload a full backup to backup.url. */
export interface BackupUploadInput {
  /** Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected. */
  allow_incomplete?: boolean;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type BackupUploadOutput = File;

/** Copy a group to another group or area. */
export interface ConfigCloneInput {
  /** Reason for the change. */
  comment?: string;
  /** Save the items as drafts instead of publishing them. */
  draft?: boolean;
  /** Report the changes without applying them. */
  dry_run?: boolean;
  /** Copy even if that replaces another user's draft or breaks a reference. This is audited. */
  force?: boolean;
  /** Area to copy from. */
  from_area: string;
  /** Group to copy from. */
  from_group: string;
  /** Action for items that already exist: fail (default), skip or overwrite. */
  if_exists?: "fail" | "skip" | "overwrite";
  /** Copy only these keys. Omit the field to copy all; an empty list is rejected. */
  keys?: string[];
  /** Area to copy to. */
  to_area: string;
  /** Group to copy to. Defaults to from_group. */
  to_group?: string;
}

export type ConfigCloneOutput = Outcome;

/** Compare two groups key by key. */
export interface ConfigCompareInput {
  /** Area of the left side. */
  left_area: string;
  /** Group of the left side. */
  left_group: string;
  /** Area of the right side. */
  right_area: string;
  /** Group of the right side. Defaults to left_group. */
  right_group?: string;
  /** Compare the effective configuration, including inherited values, instead of only the items stored in the two groups. */
  effective?: boolean;
  /** Include the differences in unified diff format. */
  diff?: boolean;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigCompareOutput = Comparison;

/** Delete an item. */
export interface ConfigDeleteInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction. */
  force?: boolean;
}

export type ConfigDeleteOutput = Item;

/** Compare two versions of an item. */
export interface ConfigDiffInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Old side of the diff: release, draft, scheduled, schema, gray:NAME or a release number. */
  from: string;
  /** New side of the diff, in the same form as from. */
  to: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigDiffOutput = Diff;

/** Discard a draft. */
export interface ConfigDiscardInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction. */
  force?: boolean;
}

export type ConfigDiscardOutput = Item;

/** Save a draft. */
export interface ConfigDraftInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content of the draft. */
  content: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Replace the draft even if it is another user's. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export type ConfigDraftOutput = Item;

/** Draft the deletion of an item. */
export interface ConfigDraftDeletionInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction. */
  force?: boolean;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
}

export type ConfigDraftDeletionOutput = Item;

/** List waiting drafts with their differences. */
export interface ConfigDraftsInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Filter by area. */
  area?: string;
  /** Filter by group. Without area, a group that requires review also selects the items that it uses. */
  group?: string;
}

export type ConfigDraftsOutput = DraftList;

/** Get the effective configuration. */
export interface ConfigEffectiveInput {
  /** Group. */
  group: string;
  /** Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area. */
  area?: string;
  /** Client name. Percentage-based canary releases select clients by a hash of it. */
  client?: string;
  /** IP address of the client, if it differs from the connection's. */
  ip?: string;
  /** Labels of the client, such as a=1,b=2. */
  labels?: string;
  /** Hash of the configuration that the client already has. Values are returned only if the current hash differs. */
  hash?: string;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Include each key's candidate values from every area, and the keys that the client does not receive. Cannot be combined with hash, wait or an event stream. */
  explain?: boolean;
  /** Event ID to resume after, for clients that cannot send Last-Event-ID. If hash is given, the event's revision is sufficient. */
  revision?: string;
  /** Long poll: maximum time to wait for the configuration to differ from hash, such as 30s. Limited by http.max_wait. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigEffectiveOutput = Effective;

/** Get the effective configuration. */
export interface ConfigEffectiveGetInput {
  /** Group. */
  group: string;
  /** Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area. */
  area?: string;
  /** Client name. Percentage-based canary releases select clients by a hash of it. */
  client?: string;
  /** IP address of the client, if it differs from the connection's. */
  ip?: string;
  /** Labels of the client, such as a=1,b=2. */
  labels?: string;
  /** Hash of the configuration that the client already has. Values are returned only if the current hash differs. */
  hash?: string;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Include each key's candidate values from every area, and the keys that the client does not receive. Cannot be combined with hash, wait or an event stream. */
  explain?: boolean;
  /** Key. */
  key: string;
  /** Event ID to resume after, for clients that cannot send Last-Event-ID. If hash is given, the event's revision is sufficient. */
  revision?: string;
  /** Long poll: maximum time to wait for the configuration to differ from hash, such as 30s. Limited by http.max_wait. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigEffectiveGetOutput = Effective;

/** Export an archive. */
export interface ConfigExportInput {
  /** Filter by area. */
  area?: string;
  /** Filter by group. Without area, the group is matched in all areas. */
  group?: string;
  /** Comma-separated data to export in addition to published releases: drafts (including scheduled releases), gray, history. */
  with?: string;
}

export type ConfigExportOutput = Uint8Array;

/** Create or update a canary (gray) release. */
export interface ConfigGrayInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Name of the canary (gray) release. */
  name: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content of the canary release. Required for a new one. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Move the item's draft into the canary release, instead of sending content. */
  draft?: boolean;
  /** Start or widen the canary release even if its content is stale, or if it breaks a reference. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Evaluation order: highest priority first. Defaults to 0 for a new canary release. */
  priority?: number;
  /** Rule that selects the clients. Required for a new canary release. */
  rule?: Rule;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export type ConfigGrayOutput = Item;

/** Delete a canary (gray) release. */
export interface ConfigGrayDropInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Name of the canary (gray) release. */
  name: string;
  /** End the canary release even if that undoes a later release or breaks a reference. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
}

export type ConfigGrayDropOutput = Item;

/** Promote a canary (gray) release. */
export interface ConfigGrayPromoteInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Name of the canary (gray) release. */
  name: string;
  /** End the canary release even if that undoes a later release or breaks a reference. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
}

export type ConfigGrayPromoteOutput = Item;

/** Delete the settings of a group. */
export interface ConfigGroupDeleteInput {
  /** Name of the group or scope. */
  name: string;
}

export type ConfigGroupDeleteOutput = WarehouseDone;

/** Set the settings of a group. */
export interface ConfigGroupPutInput {
  /** Name of the group. */
  name: string;
  /** Fail if the group already has settings. */
  new?: boolean;
  /** Apply only if the group's settings are at this revision. 0 requires that there are none. */
  if_revision?: number;
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Free-text description. */
  description?: string;
  /** Groups to include. A key that this group lacks is taken from the first included group that has it. */
  quotes?: string[];
  /** Require that a change is published by a user other than its last author. If omitted, the group keeps its setting. */
  review?: boolean;
  /** In the response to a change: what keeps the group's changes from being published. */
  warnings?: string[];
}

export type ConfigGroupPutOutput = Group;

/** List groups that have settings. */
export interface ConfigGroupsInput {
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigGroupsOutput = GroupList;

/** List the releases of an item. */
export interface ConfigHistoryInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigHistoryOutput = HistoryList;

/** Import an archive. */
export interface ConfigImportInput {
  /** Import all items into this area. */
  area?: string;
  /** Import all items into this group. */
  group?: string;
  /** Action for items that already exist: fail (default), skip or overwrite. */
  if_exists?: string;
  /** Save the items as drafts instead of publishing them. */
  draft?: boolean;
  /** Import even if that replaces another user's draft or a scheduled release, or makes a referring item invalid. This is audited. */
  force?: boolean;
  /** Report the changes without applying them. */
  dry_run?: boolean;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** The request body. */
  body: Uint8Array;
}

export type ConfigImportOutput = Outcome;

/** Get an item and its content. */
export interface ConfigItemInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Content to return: release (default), draft, scheduled, schema, gray:NAME or a release number. */
  which?: string;
  /** Return the content even if it is secret. Requires read permission on secret/AREA/GROUP/KEY. */
  reveal?: boolean;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigItemOutput = ItemContent;

/** List items. */
export interface ConfigItemsInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Filter by area. */
  area?: string;
  /** Filter by group. Without area, the group is matched in all areas. */
  group?: string;
  /** Filter by key prefix. Requires group. */
  prefix?: string;
  /** Return only items in one of these states: draft, scheduled, gray or deleted. */
  has?: string[];
  /** Include deleted items whose history is still retained. */
  deleted?: boolean;
  /** Return only this many of the most recently changed items, newest first. Maximum 100. */
  latest?: number;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigItemsOutput = ItemList;

/** List listening clients. */
export interface ConfigListenersInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Filter by area. */
  area?: string;
  /** Filter by group. */
  group?: string;
  /** Filter by key. */
  key?: string;
  /** Include whether each client is up to date and which canary releases it receives. */
  explain?: boolean;
}

export type ConfigListenersOutput = ListenerList;

/** Count items by group. */
export interface ConfigOverviewInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigOverviewOutput = Overview;

/** Publish. */
export interface ConfigPublishInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Schedule the release for this time (RFC 3339) instead of publishing immediately. */
  at?: string;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Content to publish instead of the draft. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Publish even if that undoes a later release or breaks a reference. With at: schedule even a stale draft, and replace a scheduled release. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret. */
  secret?: boolean;
}

export type ConfigPublishOutput = Item;

/** Publish several drafts atomically. */
export interface ConfigPublishDraftsInput {
  /** If the caller has looked at one of the drafts that need review, fail unless it has looked at all of them as they are now. Also fail if a draft that it has seen in their groups is gone. */
  as_seen?: boolean;
  /** Schedule the release for this time (RFC 3339) instead of publishing immediately. */
  at?: string;
  /** Reason for the change. Maximum 256 bytes. Defaults to each draft's comment. */
  comment?: string;
  /** Publish even if that undoes later releases or breaks references. With at: schedule even stale drafts, and replace scheduled releases. This is audited. */
  force?: boolean;
  /** Items whose drafts to publish. */
  items: DraftOf[];
}

export type ConfigPublishDraftsOutput = Outcome;

/** Roll back to an earlier release. */
export interface ConfigRollbackInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Publish even if that breaks a reference, or an item that refers to this one. This is audited. Not allowed in a transaction. */
  force?: boolean;
  /** Number of the release to restore. */
  number: number;
}

export type ConfigRollbackOutput = Item;

/** Delete a scope. */
export interface ConfigScopeDeleteInput {
  /** Name of the group or scope. */
  name: string;
}

export type ConfigScopeDeleteOutput = WarehouseDone;

/** Create or update a scope. */
export interface ConfigScopePutInput {
  /** Name of the scope. */
  name: string;
  /** Fail if the scope already exists. */
  new?: boolean;
  /** Apply only if the scope is at this revision. 0 requires that it does not exist. */
  if_revision?: number;
  /** Area assigned to matching clients. */
  area: string;
  /** Revision, time and author of the last change. */
  changed?: Stamp;
  /** Evaluation order: highest priority first, then by name. */
  priority?: number;
  /** Rule that selects the clients of the scope. */
  rule: Rule;
}

export type ConfigScopePutOutput = Scope;

/** List scopes. */
export interface ConfigScopesInput {
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type ConfigScopesOutput = ScopeList;

/** Change an item's description, schema or read-only flag. */
export interface ConfigSettingsInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Reject all changes to the item's content. */
  read_only?: boolean;
  /** JSON Schema, as text, that the content must match. An empty string removes the schema. */
  schema?: string;
}

export type ConfigSettingsOutput = Item;

/** Cancel a scheduled release. */
export interface ConfigUnscheduleInput {
  /** Name of the area. */
  area: string;
  /** Configuration group, such as an application name. */
  group: string;
  /** Key of the item. Keys that begin with _ are hidden from clients. */
  key: string;
  /** Reason for the change. Maximum 256 bytes. */
  comment?: string;
  /** Apply only if the item is at this revision. 0 requires that the item does not exist. */
  if_revision?: number;
  /** Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction. */
  force?: boolean;
}

export type ConfigUnscheduleOutput = Item;

/** Validate content without publishing it. */
export interface ConfigValidateInput {
  /** Name of the area. */
  area?: string;
  /** Content to validate. */
  content?: string;
  /** Content type. Defaults to the item's current type, or else to the type that the key's extension implies. */
  content_type?: "text" | "json" | "yaml" | "toml" | "properties";
  /** Name of the group. */
  group?: string;
  /** Key of the item. Its extension determines the content type if none is given or stored. */
  key?: string;
  /** Validate stored content instead of submitted content: release, draft, scheduled, gray:NAME or a release number. */
  which?: string;
}

export type ConfigValidateOutput = Validity;

/** Browse the API reference. */
export type DocsInput = Record<string, never>;

export type DocsOutput = string;

/** Get an asset of the API reference page. */
export interface DocsFileInput {
  file: string;
}

export type DocsFileOutput = undefined;

/** Check liveness. */
export interface HealthzInput {
  /** If present, add one line per component to the response. */
  verbose?: string;
}

export type HealthzOutput = string;

/** Skip the hosts that have not started a command. */
export interface HostsCommandCancelInput {
  /** ID of the command. */
  command: string;
}

export type HostsCommandCancelOutput = Command;

/** Follow the results of a command. */
export interface HostsCommandFollowInput {
  /** ID of the command. */
  command: string;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type HostsCommandFollowOutput = Progress;

/** Get a command and its progress. */
export interface HostsCommandGetInput {
  /** ID of the command. */
  command: string;
}

export type HostsCommandGetOutput = Command;

/** List commands, newest first. */
export interface HostsCommandListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Only commands that selected this host. */
  host?: string;
}

export type HostsCommandListOutput = CommandList;

/** Repeat a finished command on the hosts where it did not succeed. */
export interface HostsCommandRetryInput {
  /** ID of the command. */
  command: string;
}

export type HostsCommandRetryOutput = Command;

/** Run a command or call a processor on hosts. */
export interface HostsDispatchInput {
  /** Select all hosts. */
  all?: boolean;
  /** Select only hosts in this area or below it. */
  area?: string;
  /** For the type command: its arguments. No shell interprets them. */
  args?: string[];
  /** Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel. */
  batch?: string;
  /** For the type command: a name from the host's allow-list. */
  command?: string;
  /** Also pass the command and the labels down to attached clusters. */
  deep?: boolean;
  /** How long to wait for offline hosts, up to 72h. By default they fail at once. */
  expire?: string;
  /** Select these hosts. */
  hosts?: string[];
  /** For a processor: the message body. */
  input?: string;
  /** Deduplication key. While the caller's command with this key is stored, it is returned and nothing runs again. Reusing the key for another message is rejected. */
  key?: string;
  /** Select the hosts that have all of these labels. */
  labels?: Record<string, string>;
  /** Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run. */
  max_failed?: number;
  /** Time limit on each host, 1s to 24h. Defaults to 1m. */
  timeout?: string;
  /** Message type of a processor. Defaults to command. */
  type?: string;
}

export type HostsDispatchOutput = Command;

/** Get a host and its history. */
export interface HostsHostGetInput {
  /** Name of the host. */
  host: string;
}

export type HostsHostGetOutput = Host;

/** List hosts. */
export interface HostsHostListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Only hosts in this area or below it. */
  area?: string;
  /** Only hosts with all of these labels, each as NAME=VALUE. */
  label?: string[];
}

export type HostsHostListOutput = HostList;

/** Turn maintenance mode on or off. */
export interface HostsHostMaintenanceInput {
  /** Name of the host. */
  host: string;
  /** True to enter maintenance mode, false to leave it. */
  on: boolean;
}

export type HostsHostMaintenanceOutput = Host;

/** Get the metrics history of a host. */
export interface HostsHostMetricsInput {
  /** Name of the host. */
  host: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** How far to look back, up to 168h. Defaults to 1h. */
  since?: string;
}

export type HostsHostMetricsOutput = MetricsHistory;

/** Remove a host and revoke its key. */
export interface HostsHostRemoveInput {
  /** Name of the host. */
  host: string;
}

export type HostsHostRemoveOutput = undefined;

/** Change the area or labels of a host. */
export interface HostsHostUpdateInput {
  /** Name of the host. */
  host: string;
  /** New area. */
  area?: string;
  /** Labels to add or change. */
  labels?: Record<string, string>;
  /** Names of labels to remove. */
  remove_labels?: string[];
}

export type HostsHostUpdateOutput = Host;

/** Create an enrolment token. */
export interface HostsInviteCreateInput {
  /** Client port addresses (host:port) that agents dial. Defaults to those of up to three nodes. */
  addresses?: string[];
  /** Area of the hosts that enrol. Defaults to default. */
  area?: string;
  /** Labels of the hosts that enrol. */
  labels?: Record<string, string>;
  /** Lifetime of the token, 1s to 8760h. Defaults to 1h. */
  ttl?: string;
  /** Number of hosts that may enrol with the token, 1 to 5000. Defaults to 1. */
  uses?: number;
}

export type HostsInviteCreateOutput = Invite;

/** Revoke an enrolment token. */
export interface HostsInviteDeleteInput {
  /** ID of the token. */
  invite: string;
}

export type HostsInviteDeleteOutput = undefined;

/** List the enrolment tokens that are still valid. */
export type HostsInviteListInput = Record<string, never>;

export type HostsInviteListOutput = InviteList;

/** Get the whole output of a command on one host. */
export interface HostsOutputInput {
  /** ID of the command. */
  command: string;
  /** Name of the host. */
  host: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type HostsOutputOutput = Output;

/** List the results of a command by host. */
export interface HostsResultListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** ID of the command. */
  command: string;
}

export type HostsResultListOutput = ResultList;

/** Attach this cluster to a parent cluster. */
export interface HostsUplinkAttachInput {
  /** Name of this cluster among the parent's hosts. Defaults to cluster- and the start of its ID. */
  name?: string;
  /** Enrolment token of the parent. */
  token: string;
}

export type HostsUplinkAttachOutput = Uplink;

/** Detach this cluster from its parent. */
export type HostsUplinkDetachInput = Record<string, never>;

export type HostsUplinkDetachOutput = undefined;

/** Get the state of the link to the parent cluster. */
export interface HostsUplinkGetInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type HostsUplinkGetOutput = Uplink;

/** Search or follow logs. */
export interface LogsFindInput {
  /** Name of the service. Defaults to all that the caller may read. */
  service?: string;
  /** Name of the host. */
  host?: string;
  /** Lowest level. A record without a level counts as info. */
  level?: "trace" | "debug" | "info" | "warn" | "error" | "fatal";
  /** Words that must all occur in the body or the attribute values, in any case. */
  q?: string;
  /** ID of a trace. Unless a period is given, all stored records are searched. */
  trace_id?: string;
  /** Maximum number of records. Defaults to 100. */
  limit?: number;
  /** Length of the period, which ends at to. Defaults to 1h. */
  since?: string;
  /** Start of the period, in place of since. */
  from?: string;
  /** End of the period. Defaults to now. */
  to?: string;
  /** The cursor of the previous response, to follow the logs. */
  after?: string;
  /** With after: how long to wait for a match, up to 1m. */
  wait?: string;
  /** Up to 16 KEY=VALUE pairs, separated by spaces, that a record, with its scope and resource, must all have. A key or value may be a JSON string. */
  attributes?: string;
}

export type LogsFindOutput = LogList;

/** Send logs by OTLP. */
export type LogsOtlpInput = Record<string, never>;

export type LogsOtlpOutput = Record<string, unknown>;

/** Get Prometheus metrics. */
export type MetricsInput = Record<string, never>;

export type MetricsOutput = string;

/** Begin or take over a migration. */
export interface MigrationBeginInput {
  /** Kind of source: etcd, consul, rabbitmq or nats. */
  system: string;
  /** URL of the source, without credentials. */
  address: string;
  /** Identity of the source, such as its cluster ID. */
  source: string;
}

export type MigrationBeginOutput = Migration;

/** Delete the record of a migration that is open or aborting. */
export interface MigrationDeleteInput {
  /** Kind of source: etcd, consul, rabbitmq or nats. */
  system: string;
  /** Fencing token. Required for a migration that is aborting. */
  token?: number;
}

export type MigrationDeleteOutput = undefined;

/** List the migrations from other systems. */
export type MigrationListInput = Record<string, never>;

export type MigrationListOutput = Migrations;

/** List the objects that a migration tracks. */
export interface MigrationObjectsInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Kind of source: etcd, consul, rabbitmq or nats. */
  system: string;
}

export type MigrationObjectsOutput = MigrationObjects;

/** Change a migration's phase, position or tracked objects. */
export interface MigrationUpdateInput {
  /** Batch of the migration. */
  fence: Fence;
  /** Objects to track, or to stop tracking. */
  objects?: MigrationObject[];
  /** Next phase. By default the phase stays. */
  phase?: string;
}

export type MigrationUpdateOutput = undefined;

/** Get the address of the AMQP listener. */
export interface MqAmqpGetInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type MqAmqpGetOutput = AMQPListener;

/** Send a request to all consumers of a group and gather the replies. */
export interface MqAskInput {
  /** Name of the queue. */
  queue: string;
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** Routing key of the request message. */
  key?: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Maximum time to wait for replies. Default 5s. */
  timeout?: string;
}

export type MqAskOutput = CallAnswer;

/** Bind a queue to a topic. */
export interface MqBindInput {
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: set if the binding matches by the rules of AMQP. */
  amqp?: AMQPBinding;
  /** Topic that receives the messages in place of a queue. Only AMQP clients create such bindings. */
  destination?: string;
  /** Headers that a message must also have. */
  headers?: Record<string, string>;
  /** In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match. */
  id?: string;
  /** Pattern that the routing key must match, such as order.* or order.>. Empty matches every key. */
  key?: string;
  /** Whether a message must match all of the headers or any of them. Default all. */
  match?: "all" | "any";
  /** Name of the queue. */
  queue: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Name of the topic. */
  topic: string;
  /** Time of the last change. */
  updated?: string;
}

export type MqBindOutput = Binding;

/** List bindings. */
export interface MqBindingListInput {
  /** Filter by topic. */
  topic?: string;
  /** Filter by queue. */
  queue?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Virtual host to list. Default: /, or that of the filter. */
  vhost?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqBindingListOutput = BindingList;

/** Send a request and wait for the reply. */
export interface MqCallInput {
  /** Name of the topic. */
  topic: string;
  /** Number of replies to wait for. If greater than 1, the replies received before the timeout are returned. Default 1. */
  answers?: number;
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** Routing key of the request: dot-separated words, such as price.get. */
  key?: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
  /** Maximum time to wait for replies. Default 5s. */
  timeout?: string;
}

export type MqCallOutput = CallAnswer;

/** Cancel a delayed message. */
export interface MqCancelInput {
  /** Name of the topic. */
  topic: string;
  /** ID of the delayed message. */
  id: string;
}

export type MqCancelOutput = Moved;

/** Cancel a delayed message that was published straight to a queue. */
export interface MqCancelEnqueuedInput {
  /** Name of the queue. */
  queue: string;
  /** ID of the delayed message. */
  id: string;
}

export type MqCancelEnqueuedOutput = Moved;

/** List the consumers of a queue. */
export interface MqConsumerListInput {
  /** Queue name. */
  queue: string;
  /** List only the consumers that this node serves, and count unacknowledged messages only for each client. Default: the whole cluster. */
  node?: string;
  /** List all consumers, in place of up to 1,000. */
  all?: boolean;
}

export type MqConsumerListOutput = ConsumerList;

/** Delete dead letters. */
export interface MqDeadDeleteInput {
  /** Name of the queue. */
  queue: string;
  /** Delete all dead letters that the group has when the request begins. Excludes ids. */
  all?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the dead letters to delete, from 1 to 1,000. Required unless all is set. */
  ids?: string[];
}

export type MqDeadDeleteOutput = Moved;

/** List or search dead letters. */
export interface MqDeadListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Return only dead letters that contain all of these words in their reason, key, headers or body. NAME=VALUE finds a header. */
  q?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqDeadListOutput = MessageList;

/** Export a definitions.json of RabbitMQ. */
export interface MqDefinitionsExportInput {
  /** Export only the objects and policies of this virtual host. */
  vhost?: string;
}

export type MqDefinitionsExportOutput = DefinitionsFile;

/** Import a definitions.json of RabbitMQ. */
export interface MqDefinitionsImportInput {
  /** Content of the file, in base64. */
  file: string;
  /** Import only into this virtual host, whichever one the file names. */
  vhost?: string;
}

export type MqDefinitionsImportOutput = DefinitionsImported;

/** List delayed messages. */
export interface MqDelayedListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Filter by topic. */
  topic?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Virtual host to list. Default: /, or that of the filter. */
  vhost?: string;
  /** Return only the messages that were published straight to this queue. */
  queue?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqDelayedListOutput = MessageList;

/** Publish messages straight to a queue. */
export interface MqEnqueueInput {
  /** Name of the queue. */
  queue: string;
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000, without a key. */
  messages: NewMessage[];
}

export type MqEnqueueOutput = Published;

/** Commit or roll back prepared messages. */
export interface MqFinishInput {
  /** Name of the topic. */
  topic: string;
  /** Outcome of the prepared messages: commit or rollback. */
  outcome: "commit" | "rollback";
  /** IDs of the prepared messages. */
  ids: string[];
}

export type MqFinishOutput = Published;

/** Delete a consumer group. */
export interface MqGroupDeleteInput {
  /** Name of the queue. */
  queue: string;
  /** Name of the consumer group. */
  group: string;
}

export type MqGroupDeleteOutput = MqDeleted;

/** Create, pause or resume a consumer group. */
export interface MqGroupSetInput {
  /** Name of the queue. */
  queue: string;
  /** Name of the consumer group: letters, digits, _ and -. */
  group: string;
  /** Fail if the consumer group already exists. */
  new?: boolean;
  /** Set to true to pause delivery, or to false to resume it. The consumer group must exist, unless new is set. */
  paused?: boolean;
}

export type MqGroupSetOutput = MqGroup;

/** Compare RabbitMQ definitions with the stored ones. */
export interface MqImportCompareInput {
  /** Definitions to compare. */
  definitions?: Definition[];
  /** Also find out which of the stored objects are in use. */
  usage?: boolean;
}

export type MqImportCompareOutput = MqComparison;

/** Import or remove RabbitMQ definitions. */
export interface MqImportDefinitionsInput {
  /** Definitions to import or remove. */
  definitions: Definition[];
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Delete the objects, except those in use and exchanges with bindings. */
  remove?: boolean;
}

export type MqImportDefinitionsOutput = undefined;

/** Import AMQP messages into one queue. */
export interface MqImportMessagesInput {
  /** The migration and the number of this batch. */
  fence: Fence;
  /** Messages in their order, up to mq.max_publish_bytes in total. */
  messages: AMQPMessage[];
  /** Name of an imported queue. */
  queue: string;
}

export type MqImportMessagesOutput = undefined;

/** Get the limits for migrating streams. */
export type MqJetstreamGetInput = Record<string, never>;

export type MqJetstreamGetOutput = JetStream;

/** Sync a node's streams to disk. */
export interface MqJetstreamSyncInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type MqJetstreamSyncOutput = SyncedStreams;

/** Purge an event log. */
export interface MqLogPurgeInput {
  /** Name of a topic of kind log. */
  topic: string;
}

export type MqLogPurgeOutput = Moved;

/** Read an event log. */
export interface MqLogReadInput {
  /** Name of a topic of kind log. */
  topic: string;
  /** Position to start at. If from and since are omitted, reading starts at the oldest message. A position beyond that of the next message is rejected. */
  from?: number;
  /** Start at the first message published at or after this time. Cannot be combined with from. */
  since?: string;
  /** Return only messages whose routing key matches this pattern, such as order.* or order.> */
  key?: string;
  /** Maximum number of messages. Default 100. */
  max?: number;
  /** Maximum time to wait for the first message. Default 0s (do not wait). */
  wait?: string;
}

export type MqLogReadOutput = LogPage;

/** Disconnect an MQTT client. */
export interface MqMqttDisconnectInput {
  /** Client ID. */
  client_id: string;
}

export type MqMqttDisconnectOutput = MQTTRemoved;

/** Get the totals of MQTT. */
export type MqMqttGetInput = Record<string, never>;

export type MqMqttGetOutput = MQTT;

/** Skip an unreadable stream in the import of MQTT's state. */
export interface MqMqttImportSkipInput {
  /** Name of the stream. */
  stream: "$MQTT_sess" | "$MQTT_owners" | "$MQTT_rmsgs" | "$MQTT_msgs" | "$MQTT_qos2in" | "$MQTT_out";
}

export type MqMqttImportSkipOutput = MQTTImport;

/** Delete retained MQTT messages. */
export interface MqMqttRetainedDeleteInput {
  /** MQTT topic, without wildcards. Required unless filter is set. */
  topic?: string;
  /** Topic filter, such as sensors/#, in place of topic. */
  filter?: string;
}

export type MqMqttRetainedDeleteOutput = MQTTRemoved;

/** List retained MQTT messages. */
export interface MqMqttRetainedListInput {
  /** Topic filter, such as sensors/+/status. By default, all topics are listed. */
  filter?: string;
  /** Text that the topic contains, in any case. */
  search?: string;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
}

export type MqMqttRetainedListOutput = MQTTRetainedList;

/** Delete an MQTT session. */
export interface MqMqttSessionDeleteInput {
  /** Client ID. */
  client_id: string;
}

export type MqMqttSessionDeleteOutput = MQTTRemoved;

/** List MQTT sessions. */
export interface MqMqttSessionListInput {
  /** List only the session with this client ID. */
  client_id?: string;
  /** Text that the client ID, owner or address contains, in any case. */
  search?: string;
  /** List only connected or offline sessions, or those that have dropped messages. */
  state?: "connected" | "offline" | "dropping";
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
}

export type MqMqttSessionListOutput = MQTTSessionList;

/** Delete an MQTT subscription. */
export interface MqMqttSubscriptionDeleteInput {
  /** Client ID. */
  client_id: string;
  /** Topic filter, exactly as it is listed. */
  filter: string;
}

export type MqMqttSubscriptionDeleteOutput = MQTTRemoved;

/** List MQTT subscriptions. */
export interface MqMqttSubscriptionListInput {
  /** List only the subscriptions of this client ID. */
  client_id?: string;
  /** Text that the filter or the client ID contains, in any case. */
  search?: string;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
}

export type MqMqttSubscriptionListOutput = MQTTSubscriptionList;

/** Get the status and connections of the NATS listener. */
export interface MqNatsGetInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type MqNatsGetOutput = NATS;

/** Receive one message as the response body. */
export interface MqNextInput {
  /** Queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Maximum time to wait for a message, such as 30s. Default 0s (do not wait). */
  wait?: string;
  /** Time within which the message must be acknowledged. Defaults to the queue's ack_wait. */
  ack_wait?: string;
  /** Name of the consumer. */
  member?: string;
}

export type MqNextOutput = Uint8Array;

/** Browse the messages of a queue. */
export interface MqPeekInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Return only messages that contain all of these words in their IDs, key, headers, body or last error. NAME=VALUE finds a header. */
  q?: string;
  /** If true, return only running and retrying messages; if false, only the others. */
  held?: boolean;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Return only messages in this state, or those of all states. By default, delayed messages and dead letters are left out, unless id is set. */
  state?: "ready" | "running" | "retrying" | "blocked" | "delayed" | "dead" | "all";
  /** Return only the message with this ID, such as 1234-0. To find a deduplication ID, use q. */
  id?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqPeekOutput = MessageList;

/** Delete a policy. */
export interface MqPolicyDeleteInput {
  /** Virtual host of the policy. Default: /. */
  vhost?: string;
  /** Name of the policy. */
  name: string;
  /** Whether it is an operator policy, which caps the limits of queues and of other policies. */
  operator?: boolean;
  /** Delete the policy only if it is at this revision. */
  if_revision?: number;
}

export type MqPolicyDeleteOutput = MqDeleted;

/** List policies and operator policies. */
export interface MqPolicyListInput {
  /** Virtual host to list. Default: /. */
  vhost?: string;
}

export type MqPolicyListOutput = PolicyList;

/** Create or replace a policy. */
export interface MqPolicySetInput {
  /** Virtual host of the policy. Default: /. */
  vhost?: string;
  /** Name of the policy. */
  name: string;
  /** Whether it is an operator policy, which caps the limits of queues and of other policies. */
  operator?: boolean;
  /** Replace the policy only if it is at this revision. 0 requires that it does not exist. */
  if_revision?: number;
  /** Kind of objects. Default: all. */
  apply_to?: "all" | "queues" | "classic_queues" | "quorum_queues" | "exchanges";
  /** An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h. */
  definition: unknown;
  /** Regular expression, which may match any part of a name. */
  pattern: string;
  /** Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0. */
  priority?: number;
}

export type MqPolicySetOutput = Policy;

/** Prepare messages. */
export interface MqPrepareInput {
  /** Name of the topic. */
  topic: string;
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000. */
  messages: NewMessage[];
  /** Producer group of the caller. */
  producer?: string;
}

export type MqPrepareOutput = Published;

/** List prepared messages. */
export interface MqPreparedListInput {
  /** Name of the topic. */
  topic: string;
  /** Filter by producer group. */
  producer?: string;
  /** Return only messages whose outcome the producer group has been asked for. */
  asked?: boolean;
  /** The next_page_token of the previous page. A page has at most 1,000 messages or 4 MiB. */
  page_token?: string;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type MqPreparedListOutput = MessageList;

/** Publish messages. */
export interface MqPublishInput {
  /** Name of the topic. */
  topic: string;
  /** Deliver the messages at this time. A past one means now. */
  at?: string;
  /** Deliver the messages after this delay. A negative one means now. */
  delay?: string;
  /** Messages to publish, from 1 to 1,000. */
  messages: NewMessage[];
  /** Producer group of the caller. */
  producer?: string;
}

export type MqPublishOutput = Published;

/** Purge a consumer group. */
export interface MqPurgeInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
}

export type MqPurgeOutput = Moved;

/** Set the keys of a policy on one queue. */
export interface MqQueueConfigureInput {
  /** Name of the queue. */
  queue: string;
  /** Update the queue only if it is at this revision. */
  if_revision?: number;
  /** An object with the keys of a policy, whose times are milliseconds or durations such as 1h. An empty one removes all settings. */
  settings: unknown;
}

export type MqQueueConfigureOutput = Queue;

/** Delete a queue. */
export interface MqQueueDeleteInput {
  /** Name of the queue. */
  queue: string;
  /** Delete the queue only if it is at this revision. */
  if_revision?: number;
}

export type MqQueueDeleteOutput = MqDeleted;

/** Get a queue and its consumer groups. */
export interface MqQueueGetInput {
  /** Name of the queue. */
  queue: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them. */
  activity?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqQueueGetOutput = Queue;

/** List queues. */
export interface MqQueueListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only names with this prefix. */
  prefix?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them. */
  activity?: boolean;
  /** Virtual host to list. Default: /. */
  vhost?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqQueueListOutput = QueueList;

/** Pause a queue. */
export interface MqQueuePauseInput {
  /** Name of the queue. */
  queue: string;
}

export type MqQueuePauseOutput = Queue;

/** Resume a queue. */
export interface MqQueueResumeInput {
  /** Name of the queue. */
  queue: string;
}

export type MqQueueResumeOutput = Queue;

/** Create or update a queue. */
export interface MqQueueSetInput {
  /** Name of the queue: up to 255 bytes of UTF-8. JetStream clients need up to 128 letters, digits, _ and -. */
  queue: string;
  /** Update the queue only if it is at this revision. 0 requires that the queue does not exist. */
  if_revision?: number;
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export type MqQueueSetOutput = Queue;

/** Get the message rates of a consumer group. */
export interface MqRatesGetInput {
  /** Queue name. */
  queue: string;
  /** Consumer group. Empty for the default group. */
  group?: string;
}

export type MqRatesGetOutput = Rates;

/** Redrive dead letters. */
export interface MqRedriveInput {
  /** Name of the queue. */
  queue: string;
  /** Redeliver all dead letters that the group has when the request begins. True excludes ids, and false requires them. */
  all?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the dead letters to redeliver, from 1 to 1,000. A request with neither this field nor all selects all. */
  ids?: string[];
  /** Replacement message. Requires exactly one ID. */
  message?: NewMessage;
  /** Maximum messages per second. 0 means no limit. */
  rate?: number;
}

export type MqRedriveOutput = Moved;

/** Make messages dead letters. */
export interface MqRejectInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the messages, from 1 to 1,000. */
  ids: string[];
  /** Reason to record in the dead letters. */
  reason?: string;
}

export type MqRejectOutput = SettledByID;

/** Reply to a request. */
export interface MqReplyInput {
  /** Message body in base64, if it is not valid UTF-8. */
  data?: string;
  /** Message headers. Each value is a string or a list of strings. */
  headers?: Record<string, string | string[]>;
  /** The reply_to of the request message. */
  reply_to: string;
  /** Message body, if it is valid UTF-8. */
  text?: string;
}

export type MqReplyOutput = undefined;

/** Create an AMQP binding from a backup. */
export interface MqRestoreBindingInput {
  /** Field table of the arguments, in base64. */
  arguments?: string;
  /** Binding key, in base64. */
  key?: string;
  /** Name of the queue. */
  queue: string;
  /** Name of the topic. */
  topic: string;
}

export type MqRestoreBindingOutput = undefined;

/** Put messages from a backup into one consumer group. */
export interface MqRestoreMessagesInput {
  /** Store revision that created the group. If this and dropped still match, the group has lost nothing and gets nothing. */
  created?: number;
  /** The group's dropped and forwarded messages in the backup. */
  dropped?: number;
  /** Only report what is missing. */
  dry_run?: boolean;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Where the messages were. Ready and unacknowledged ones are queued. */
  list: "queued" | "delayed" | "dead";
  /** Messages in the order of the list. */
  messages: BackupMessage[];
  /** Number of messages of the list before these. */
  offset?: number;
  /** Name of the queue. */
  queue: string;
  /** Store revision of the backup. The group remembers how far it has got in each list of it. */
  source?: number;
}

export type MqRestoreMessagesOutput = RestoredMessages;

/** Create a queue from a backup. */
export interface MqRestoreQueueInput {
  /** Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s. */
  ack_wait?: string;
  /** Set if an AMQP client declared the queue. */
  amqp?: AMQPDeclaration;
  /** Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set. */
  back_off?: string[];
  /** Whether dead letters are kept or dropped. Default keep. */
  dead_letters?: "keep" | "drop";
  /** Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes. */
  dead_max_bytes?: number;
  /** Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000. */
  dead_max_messages?: number;
  /** Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever. */
  dead_retention?: string;
  /** Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Whether each consumer group is paused, by its name. */
  groups?: Record<string, boolean>;
  /** Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB. */
  max_bytes?: number;
  /** Number of deliveries after which a message becomes a dead letter. Default 16. */
  max_deliveries?: number;
  /** Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit). */
  max_messages?: number;
  /** Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit). */
  max_unacked?: number;
  /** Whether the queue is paused. */
  paused?: boolean;
  /** Name of the queue. */
  queue: string;
  /** Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit). */
  rate?: number;
  /** Time after which an undelivered message expires. By default messages do not expire. */
  ttl?: string;
  /** Overflow behaviour when a publish would exceed a limit. Default refuse. */
  when_full?: "refuse" | "drop_oldest";
}

export type MqRestoreQueueOutput = undefined;

/** Deliver messages now. */
export interface MqRetryInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** IDs of the messages, from 1 to 1,000. */
  ids: string[];
}

export type MqRetryOutput = SettledByID;

/** Rewind or advance a consumer group. */
export interface MqSeekInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Start at the message with this ID. */
  id?: string;
  /** Also delete the topic's earlier messages that the group has not consumed. Requires id or time. */
  skip?: boolean;
  /** Start at the first message published at or after this time. If id and time are omitted, the replay starts at the oldest message. */
  time?: string;
  /** Topic whose messages to replay. */
  topic: string;
}

export type MqSeekOutput = Moved;

/** Publish the request body as a message. */
export interface MqSendInput {
  /** Topic. */
  topic: string;
  /** Routing key that bindings are matched against. For a CloudEvent, it defaults to the event type. */
  key?: string;
  /** Deduplication ID: a message with the same ID within the topic's dedupe_window is ignored. For a CloudEvent, it defaults to the event's source and id. For a batch, it identifies the request, so that every event is stored once. */
  id?: string;
  /** Priority from 0 to 9, or to 255 for an AMQP exchange. Higher priorities are delivered first. */
  priority?: string;
  /** Time to live of the message, such as 1h. */
  ttl?: string;
  /** Subject to send the reply to. */
  reply_to?: string;
  /** Producer group of the caller. */
  producer?: string;
  /** Deliver the message after this delay, such as 10m. */
  delay?: string;
  /** Deliver the message at this time (RFC 3339). */
  at?: string;
  /** The request body. */
  body?: Uint8Array;
}

export type MqSendOutput = Published;

/** Acknowledge, retry or reject messages. */
export interface MqSettleInput {
  /** Queue from which the messages were received. */
  queue: string;
  /** Action to apply: ack, retry, return, extend, reject or release. */
  action: "ack" | "retry" | "return" | "extend" | "reject" | "release";
  /** For retry: the delay before redelivery; immediate if omitted, and the queue's back_off or ack_wait if negative. For extend: the time needed; defaults to the queue's back_off or ack_wait. */
  delay?: string;
  /** For ack: the handlers have completed their work, so a receipt also counts if the message was delivered again or has used up its deliveries. It does not count after a redrive or a seek, on an exactly_once topic, or while another delivery is running and the message has an ordering key or its queue has max_unacked. */
  late?: boolean;
  /** Reason to record in the message's delivery history. */
  reason?: string;
  /** Receipts of the messages, from 1 to 1,000. */
  receipts: string[];
  /** For retry and reject: the innermost frames of the handler's exception or panic. Each line is one frame, as function (file:line), and the innermost is first. */
  stack?: string;
  /** With late: receipts of later deliveries of the same messages, which the consumer has and will not start before the response. They do not count as running. */
  unstarted?: string[];
}

export type MqSettleOutput = Settled;

/** Subscribe to a queue. */
export interface MqSubscribeInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Maximum unacknowledged messages for this consumer. Default 32. */
  prefetch?: number;
  /** Time within which each message must be acknowledged. Defaults to the queue's ack_wait. */
  ack_wait?: string;
  /** Name of the consumer. */
  member?: string;
  /** Acknowledge messages automatically when they are sent. Otherwise the consumer must acknowledge them by receipt. */
  auto_ack?: boolean;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type MqSubscribeOutput = Taken;

/** Receive messages. */
export interface MqTakeInput {
  /** Name of the queue. */
  queue: string;
  /** Maximum time to wait for the first message. Default 0s (do not wait). */
  wait?: string;
  /** Time within which each message must be acknowledged. Defaults to the queue's ack_wait. */
  ack_wait?: string;
  /** Unique ID of the consumer's process. With it, a timeout counts as a crash, for which only the message that caused it becomes a dead letter. Set it only if the consumer settles every message. The consumer then gets the same timeout as an SDK; see the queue's ack_wait. */
  consumer_id?: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Number of requests directly before take_id that have failed. Messages that they received return to the queue at once, and the delivery is not counted. */
  lost_takes?: number;
  /** Maximum number of messages. Default 1. */
  max?: number;
  /** Name of the consumer, shown with its unacknowledged messages. */
  member?: string;
  /** Return the messages of lost_takes, and receive none. It is for a consumer that stops. */
  return_only?: boolean;
  /** Number of this request, for lost_takes. Start each consumer at a random number, and add 1 for every request, also for a retry. Requires consumer_id. */
  take_id?: number;
}

export type MqTakeOutput = Taken;

/** Delete a topic. */
export interface MqTopicDeleteInput {
  /** Name of the topic. */
  topic: string;
  /** Delete the topic only if it is at this revision. */
  if_revision?: number;
}

export type MqTopicDeleteOutput = MqDeleted;

/** Get a topic. */
export interface MqTopicGetInput {
  /** Name of the topic. */
  topic: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqTopicGetOutput = Topic;

/** List topics. */
export interface MqTopicListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only names with this prefix. */
  prefix?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Virtual host to list. Default: /. */
  vhost?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqTopicListOutput = TopicList;

/** Create or update a topic. */
export interface MqTopicSetInput {
  /** Name of the topic: up to 255 bytes of UTF-8. NATS, MQTT, at_most_once and event logs need up to 128 letters, digits, _ and -. */
  topic: string;
  /** Update the topic only if it is at this revision. 0 requires that the topic does not exist. */
  if_revision?: number;
  /** Topic that receives the messages that match no binding. */
  alternate?: string;
  /** Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age. */
  dedupe_window?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits. */
  keep_age?: string;
  /** Maximum bytes retained for replay. Default 0 (no limit). */
  keep_bytes?: number;
  /** Maximum number of messages retained for replay. Default 0 (no limit). */
  keep_messages?: number;
  /** Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue. */
  kind?: "queue" | "log";
  /** Delivery guarantee. Default at_least_once. */
  level?: "at_least_once" | "at_most_once" | "exactly_once";
  /** Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it. */
  max_message_bytes?: number;
  /** Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none. */
  order_by?: string;
  /** Producer groups allowed to publish. Empty allows all. */
  producers?: string[];
}

export type MqTopicSetOutput = Topic;

/** Delete a binding. */
export interface MqUnbindInput {
  /** Name of the topic. */
  topic?: string;
  /** Name of the queue. */
  queue?: string;
  /** Pattern that the routing key must match, such as order.* or order.>. Empty matches every key. */
  key?: string;
  /** Whether a message must match all of the headers or any of them. Default all. */
  match?: "all" | "any";
  /** Store revision of the last change. */
  revision?: number;
  /** Time of the last change. */
  updated?: string;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match. */
  id?: string;
  /** Topic that receives the messages in place of a queue. Only AMQP clients create such bindings. */
  destination?: string;
}

export type MqUnbindOutput = MqDeleted;

/** Delete a virtual host. */
export interface MqVhostDeleteInput {
  /** Name of the virtual host. */
  vhost: string;
  /** Delete the virtual host only if it is at this revision. */
  if_revision?: number;
}

export type MqVhostDeleteOutput = MqDeleted;

/** Get a virtual host. */
export interface MqVhostGetInput {
  /** Name of the virtual host. */
  vhost: string;
}

export type MqVhostGetOutput = VirtualHost;

/** List virtual hosts. */
export interface MqVhostListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Also return the bytes, queues and connections of each virtual host. */
  usage?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type MqVhostListOutput = VirtualHostList;

/** Create or update a virtual host. */
export interface MqVhostSetInput {
  /** Name of the virtual host. */
  vhost: string;
  /** Update the virtual host only if it is at this revision. */
  if_revision?: number;
  /** Type of the durable AMQP queues that are declared without x-queue-type. Default: classic. */
  default_queue_type?: "classic" | "quorum";
  /** Description for people. */
  description?: string;
  /** Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_bytes?: number;
  /** Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_connections?: number;
  /** Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest. */
  max_queues?: number;
  /** Labels for people. */
  tags?: string[];
}

export type MqVhostSetOutput = VirtualHost;

/** Delete a webhook. */
export interface MqWebhookDeleteInput {
  /** Name of the queue. */
  queue: string;
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
}

export type MqWebhookDeleteOutput = MqDeleted;

/** List webhooks. */
export interface MqWebhookListInput {
  /** Filter by queue. */
  queue?: string;
  /** Virtual host to list. Default: /, or that of the filter. */
  vhost?: string;
}

export type MqWebhookListOutput = WebhookList;

/** Create or update a webhook. */
export interface MqWebhookSetInput {
  /** Name of the queue. */
  queue: string;
  /** Fail if the consumer group already has a webhook. */
  new?: boolean;
  /** Apply only if the webhook is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** In responses: why its messages wait, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it. */
  disabled?: boolean;
  /** In responses: the reason why the endpoint receives no messages or fails all of them. */
  error?: string;
  /** Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw. */
  format?: "raw" | "cloudevents";
  /** Consumer group. Omit it for the queue's default group. */
  group?: string;
  /** Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged. */
  headers?: Record<string, string>;
  /** DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake. */
  origin?: string;
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Maximum concurrent requests, from 1 to 100. Default 4. */
  parallel?: number;
  /** In responses: the end of a pause that the endpoint requested with Retry-After. */
  paused_until?: string;
  /** Second signing key for key rotation: requests carry both signatures. It is never returned. */
  previous_secret?: string;
  /** In responses: whether its messages wait because its queue or its consumer group is paused. */
  queue_paused?: boolean;
  /** Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit). */
  rate?: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned. */
  secret?: string;
  /** Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged. */
  signed?: boolean;
  /** Request timeout, from 100ms to 10m. Default 10s. */
  timeout?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each message as a POST request. A 2xx response acknowledges the message. */
  url: string;
}

export type MqWebhookSetOutput = Webhook;

/** Deregister all instances of a client. */
export interface NamingClientDeregisterInput {
  /** Client ID of the process. */
  client: string;
}

export type NamingClientDeregisterOutput = Deregistered;

/** Deregister an instance. */
export interface NamingDeregisterInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Instance ID. */
  id: string;
  /** Client ID that the registration returned. If set, the instance stays once another client has registered it. */
  client?: string;
}

export type NamingDeregisterOutput = Deregistered;

/** Set an operator override for an instance. */
export interface NamingEditInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Instance ID, or address:port if the ID changes at every start. */
  id: string;
  /** Fail if the instance already has an override. */
  new?: boolean;
  /** Apply only if the override is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Drain the instance: it gets no new requests and finishes those in progress. */
  drain?: boolean;
  /** Metadata keys to set; an empty value removes the key. */
  metadata?: Record<string, string>;
  /** Take the instance offline, so that it gets no requests. */
  offline?: boolean;
  /** Failover priority: requests go only to the lowest number that has healthy instances. Default: 0. */
  priority?: number;
  /** Reason for the override, shown to other operators. */
  reason?: string;
  /** Weight that replaces the registered weight. */
  weight?: number;
}

export type NamingEditOutput = Edit;

/** Send a heartbeat for a client's instances. */
export interface NamingHeartbeatInput {
  /** Client ID of the process. */
  client: string;
  /** Tokens of the client's registrations. If the node is missing one of them, it returns register_again. */
  tokens?: string[];
}

export type NamingHeartbeatOutput = HeartbeatAnswer;

/** Get the status history of a service's instances. */
export interface NamingHistoryInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Return only the changes of this instance. */
  id?: string;
}

export type NamingHistoryOutput = NamingHistory;

/** List services. */
export interface NamingListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only services with instances in this area. Default: all areas. */
  area?: string;
  /** Return only services whose names start with this prefix. */
  prefix?: string;
  /** Return only services whose names contain this text. */
  search?: string;
  /** Return only services that have instances with this tag. */
  tag?: string;
  /** Index of the list that the caller already has. 0 returns immediately. */
  index?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type NamingListOutput = ServiceList;

/** Find the instances of a service. */
export interface NamingQueryInput {
  /** Service name. */
  service: string;
  /** Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default. */
  area?: string;
  /** Search only the given area, not its ancestors. */
  exact?: boolean;
  /** Return only instances whose status is passing or warning. */
  healthy?: boolean;
  /** Return only instances with all of these tags. */
  tag?: string[];
  /** Return only instances with at least one of these tags. */
  any_tag?: string[];
  /** Return only instances with none of these tags. */
  no_tag?: string[];
  /** Return only instances in this version range, such as >=1.2,<2. */
  versions?: string;
  /** Preferred zone, whose instances are listed first. See also zone_only. */
  zone?: string;
  /** Omit other zones while the preferred zone has healthy instances. */
  zone_only?: boolean;
  /** Filter expression over metadata and instance fields, such as: metadata.shard == "7" && weight > 0.5. */
  where?: string;
  /** Include disabled and draining instances, which get no requests. */
  disabled?: boolean;
  /** Name of the calling application, shown in the service's list of subscribers. */
  subscriber?: string;
  /** Index of the result that the caller already has. 0 returns immediately. */
  index?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type NamingQueryOutput = Instances;

/** Find the instances of several services. */
export interface NamingQueryManyInput {
  /** Return only instances with at least one of these tags. */
  any_tag?: string[];
  /** Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default. */
  area?: string;
  /** Include disabled and draining instances, which get no requests. */
  disabled?: boolean;
  /** Search only the given area, not its ancestors. */
  exact?: boolean;
  /** Return only instances whose status is passing or warning. */
  healthy?: boolean;
  /** Return only instances with none of these tags. */
  no_tag?: string[];
  /** Services to look up, 1 to 1,000. */
  services: string[];
  /** Return only instances with all of these tags. */
  tag?: string[];
  /** Return only instances in this version range, such as >=1.2,<2. */
  versions?: string;
  /** Filter expression over metadata and instance fields, such as: metadata.shard == "7" && weight > 0.5. */
  where?: string;
  /** Preferred zone, whose instances are listed first. See also zone_only. */
  zone?: string;
  /** Omit other zones while the preferred zone has healthy instances. */
  zone_only?: boolean;
}

export type NamingQueryManyOutput = Many;

/** Register instances. */
export interface NamingRegisterInput {
  /** Client ID of the process, whose heartbeats keep all its instances alive. Default: one client per instance, derived from its area, service and ID. */
  client?: string;
  /** Require no heartbeats: the instances stay until they are deregistered or a health check removes them. */
  forever?: boolean;
  /** Instances to register, 1 to 1,000. */
  instances: Registration[];
  /** Fail if one of the instances already exists. Only for persistent instances. */
  new?: boolean;
  /** Time without a heartbeat after which the client's instances are removed. Default: 30s. */
  remove_after?: string;
  /** Tokens of the client's earlier registrations of these instances, in the same order. If set, an instance stays with a client that has registered it since. */
  tokens?: string[];
  /** Time without a heartbeat after which the client's instances become critical. Default: 15s. */
  unhealthy_after?: string;
}

export type NamingRegisterOutput = Registered;

/** Report the result of a health check. */
export interface NamingReportInput {
  /** Service name. */
  service: string;
  /** Instance ID. */
  id: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Check name. Default: ttl. */
  check?: string;
  /** Client ID that the registration returned. If set, the report is rejected once another client has registered the instance. */
  client?: string;
  /** Output of the check. The first 8 KiB are kept. */
  output?: string;
  /** Result of the check. */
  status: "passing" | "warning" | "critical";
}

export type NamingReportOutput = undefined;

/** Delete a service definition. */
export interface NamingServiceDeleteInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
}

export type NamingServiceDeleteOutput = undefined;

/** Define a service. */
export interface NamingServiceSetInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Fail if the service already has a definition. */
  new?: boolean;
  /** Apply only if the definition is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Load-balancing hint for clients. Default: weighted. */
  balance?: "weighted" | "round_robin" | "least_busy" | "hash";
  /** Default health check for instances that register without one. */
  check?: Check;
  /** Description of the service, up to 256 bytes. */
  description?: string;
  /** Person or team that owns the service. */
  owner?: string;
  /** Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled. */
  protect?: number;
}

export type NamingServiceSetOutput = Defined;

/** List the subscribers of services. */
export interface NamingSubscribersInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only subscribers of this service. */
  service?: string;
  /** Return only the subscriber with this name. */
  subscriber?: string;
}

export type NamingSubscribersOutput = Subscribers;

/** List instances as Prometheus targets. */
export interface NamingTargetsInput {
  /** Service name; may be repeated. Default: all services. */
  service?: string[];
  /** Area to search. Default: the area named default, or all areas if service is not set. */
  area?: string;
  /** Return only instances with all of these tags. */
  tag?: string[];
  /** Name of the port to scrape. Default: the port named metrics if the instance has one, otherwise its main port. */
  port?: string;
}

export type NamingTargetsOutput = TargetGroup[];

/** Remove the operator override of an instance. */
export interface NamingUneditInput {
  /** Service name. */
  service: string;
  /** Area of the service. Default: the area named default. */
  area?: string;
  /** Instance ID or address:port for which the override was set. */
  id: string;
  /** Apply only if the override is at this revision. */
  if_revision?: number;
}

export type NamingUneditOutput = undefined;

/** Create a generator. */
export interface NumgenCreateInput {
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind. */
  kind?: string;
  /** Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them. */
  name?: string;
  /** Options for the chosen kind. */
  options?: Options;
}

export type NumgenCreateOutput = Made;

/** Create a generator. */
export interface NumgenCreatePutInput {
  /** Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them. */
  name: string;
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind. */
  kind?: string;
  /** Options for the chosen kind. */
  options?: Options;
}

export type NumgenCreatePutOutput = Made;

/** Decode an ID. */
export interface NumgenDecodeInput {
  /** The ID to decode. */
  id: string;
  /** Kind of the ID, if no generator is named. */
  kind?: string;
  /** Name of the generator that produced the ID. */
  name?: string;
  /** Options for the kind, if no generator is named. */
  options?: Options;
}

export type NumgenDecodeOutput = Decoded;

/** Decode an ID. */
export interface NumgenDecodeGetInput {
  /** Name of the generator that produced the ID. */
  name: string;
  /** Kind of the ID, if no generator is named. */
  kind?: string;
  /** The ID to decode. */
  id: string;
}

export type NumgenDecodeGetOutput = Decoded;

/** Decode an ID. */
export interface NumgenDecodePostInput {
  /** Name of the generator that produced the ID. */
  name: string;
  /** The ID to decode. */
  id: string;
  /** Kind of the ID, if no generator is named. */
  kind?: string;
  /** Options for the kind, if no generator is named. */
  options?: Options;
}

export type NumgenDecodePostOutput = Decoded;

/** Delete a generator. */
export interface NumgenDeleteInput {
  /** Generator name. */
  name: string;
}

export type NumgenDeleteOutput = undefined;

/** Get a generator. */
export interface NumgenGetInput {
  /** Generator name. */
  name: string;
  /** Serve the request from this node's local state (stale read). */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type NumgenGetOutput = Generator;

/** Generate IDs. */
export interface NumgenIdsInput {
  /** Generator. */
  name: string;
  /** Number of IDs, from 1 to numgen.max_batch = 10000. Default 1. */
  count?: number;
}

export type NumgenIdsOutput = IdList;

/** Generate IDs. */
export interface NumgenIdsGetInput {
  /** Generator. */
  name: string;
  /** Number of IDs, from 1 to numgen.max_batch = 10000. */
  n: number;
}

export type NumgenIdsGetOutput = string;

/** List generators. */
export interface NumgenListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Return only generators whose names start with this prefix. */
  prefix?: string;
  /** Serve the request from this node's local state (stale read). */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type NumgenListOutput = GeneratorList;

/** Set a generator's next number. */
export interface NumgenSetInput {
  /** Generator name. */
  name: string;
  /** Let a sequence go back, although it can then issue numbers a second time. A segment never goes back. */
  allow_lower?: boolean;
  /** The next number, 1 or more. With reset, it applies to the current period. */
  next: string;
}

export type NumgenSetOutput = SetResponse;

/** Update a generator. */
export interface NumgenUpdateInput {
  name: string;
  /** For segment and sequence, also in a format: jump or wait, for later restores. It does not end a wait that has begun. */
  after_restore?: string;
  /** Description of the generator, up to 256 bytes. */
  description?: string;
  /** For segment: maximum count of numbers per lease. */
  max_step?: number;
  /** For segment: minimum count of numbers per lease. */
  min_step?: number;
}

export type NumgenUpdateOutput = Generator;

/** List worker numbers. */
export interface NumgenWorkersInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Serve the request from this node's local state (stale read). */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type NumgenWorkersOutput = WorkerList;

/** Get the OpenAPI document. */
export type OpenapiInput = Record<string, never>;

export type OpenapiOutput = Record<string, unknown>;

/** Delete a package that no release uses. */
export interface PackagesDeleteInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
}

export type PackagesDeleteOutput = undefined;

/** Download a package. */
export interface PackagesDownloadInput {
  /** Name of the app. */
  name: string;
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Number of bytes to skip, to resume a download. */
  offset?: number;
  /** Makes the node check its copy first, and replace it if it is damaged. Default: true. */
  verify?: boolean;
}

export type PackagesDownloadOutput = Uint8Array;

/** Get the size and origin of a package. */
export interface PackagesGetInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
}

export type PackagesGetOutput = StoredPackage;

/** List the packages of an app. */
export interface PackagesListInput {
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Name of the app, which is also its name in discovery. */
  name: string;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
}

export type PackagesListOutput = PackageList;

/** Upload a package, or a part of it. */
export interface PackagesUploadInput {
  /** Name of the app. */
  name: string;
  /** SHA-256 of the file, in lowercase hexadecimal. */
  hash: string;
  /** Area of the app. Defaults to default. */
  area?: string;
  /** Size of the whole package in bytes. Defaults to offset plus Content-Length. */
  size?: number;
  /** Position of the body in the package. Defaults to 0. */
  offset?: number;
  /** Node that holds the upload. By default it is looked for. */
  node?: string;
  /** The request body. */
  body?: Uint8Array;
}

export type PackagesUploadOutput = Upload;

/** Create or update a pipeline. */
export interface PipelinesApplyInput {
  /** Name of the pipeline. */
  name: string;
  /** Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files. */
  accept?: string[];
  /** Validate the definition and report the outcome without storing it. */
  dry_run?: boolean;
  /** Apply only if the pipeline is at this revision. 0 requires that it does not exist. */
  if_revision?: number;
  /** Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true. */
  keep_amqp?: boolean;
  /** The pipeline runs only on runtimes that have all of these labels. */
  labels?: Record<string, string>;
  /** copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both. */
  mode?: "copy" | "follow" | "copy_and_follow";
  /** Where bad records go. By default a bad record fails the task. */
  on_error?: OnError;
  /** Number of tasks for a queue source, 1 to 64. Defaults to 1. */
  parallel?: number;
  /** Forget the position and start over. Required when the source or the mode changes. */
  reset?: boolean;
  /** Where records go. */
  sink: Sink;
  /** Where records come from. Changing it requires a reset, except for tables, columns and credentials. */
  source: Source;
  /** Steps that each record passes, in order. */
  steps?: PipelinesStep[];
}

export type PipelinesApplyOutput = PipelinesApplied;

/** Get the record that stopped a pipeline. */
export interface PipelinesBadRecordInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesBadRecordOutput = BadRecord;

/** Check a pipeline's source and sink. */
export interface PipelinesCheckInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesCheckOutput = Checked;

/** Delete a pipeline. */
export interface PipelinesDeleteInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesDeleteOutput = PipelinesDeleted;

/** Get the work that waits for runtimes. */
export interface PipelinesDemandInput {
  /** Labels of the runtimes, as NAME=VALUE. Counts the pipelines that ask for no other labels. */
  label?: string[];
}

export type PipelinesDemandOutput = Demand;

/** Get a pipeline as a YAML file. */
export interface PipelinesFileInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesFileOutput = PipelineFile;

/** Get a pipeline with its tasks. */
export interface PipelinesGetInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesGetOutput = Pipeline;

/** Get the recent rate and lag of a pipeline. */
export interface PipelinesHistoryInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesHistoryOutput = PipelineHistory;

/** List pipelines. */
export interface PipelinesListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
}

export type PipelinesListOutput = PipelineList;

/** Parse a pipeline file and check whether it can be applied. */
export interface PipelinesPreviewInput {
  /** Name of the pipeline. */
  name: string;
  /** Revision that the pipeline must be at. 0 requires that it does not exist. */
  if_revision?: number;
  /** Pipeline file in YAML or JSON, with this pipeline alone. */
  text: string;
}

export type PipelinesPreviewOutput = PipelinePreview;

/** Copy tables of a pipeline again. */
export interface PipelinesRecopyInput {
  /** Name of the pipeline. */
  name: string;
  /** Tables or patterns, written as in the source's definition. */
  tables: string[];
}

export type PipelinesRecopyOutput = Pipeline;

/** Forget a pipeline's position and start over. */
export interface PipelinesResetInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesResetOutput = Pipeline;

/** Restart a pipeline at its position. */
export interface PipelinesRestartInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesRestartOutput = Pipeline;

/** List the connected runtimes. */
export type PipelinesRuntimesInput = Record<string, never>;

export type PipelinesRuntimesOutput = RuntimeList;

/** Get the SQL that creates the tables of a pipeline's sink. */
export interface PipelinesSchemaInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesSchemaOutput = TargetSchema;

/** Skip the record that stopped a pipeline. */
export interface PipelinesSkipInput {
  /** Name of the pipeline. */
  name: string;
  /** Fingerprint of the bad record, so that no other record is skipped by mistake. */
  fingerprint: string;
}

export type PipelinesSkipOutput = Pipeline;

/** Start a stopped pipeline. */
export interface PipelinesStartInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesStartOutput = Pipeline;

/** Stop a pipeline. */
export interface PipelinesStopInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesStopOutput = Pipeline;

/** Run steps on sample events. */
export interface PipelinesTryInput {
  /** Samples: CloudEvents in the JSON format, or any other JSON values as the data of events. */
  events: unknown[];
  /** Pipeline that the steps are for, which need not exist. Without it, the caller needs write access to all pipelines. */
  pipeline?: string;
  /** Steps to run. */
  steps: PipelinesStep[];
}

export type PipelinesTryOutput = Tried;

/** Compare a pipeline's source with its sink. */
export interface PipelinesVerifyInput {
  /** Name of the pipeline. */
  name: string;
}

export type PipelinesVerifyOutput = Verified;

/** List further differences between a pipeline's source and sink. */
export interface PipelinesVerifyAfterInput {
  /** Name of the pipeline. */
  name: string;
  /** The field next of an earlier response, or 0 for the first differences. */
  after: string;
}

export type PipelinesVerifyAfterOutput = Verified;

/** Open the web portal. */
export interface PortalInput {
  path: string;
}

export type PortalOutput = string;

/** Check readiness. */
export interface ReadyzInput {
  /** If present, add one line per component to the response. */
  verbose?: string;
  /** Check only this service. Discovery (naming) is ready even without a leader. */
  service?: string;
}

export type ReadyzOutput = string;

/** Delete an alert rule. */
export interface SchedulingAlarmDeleteInput {
  /** Name of the alert rule. */
  alarm: string;
}

export type SchedulingAlarmDeleteOutput = SchedulingDeleted;

/** List alert rules. */
export type SchedulingAlarmListInput = Record<string, never>;

export type SchedulingAlarmListOutput = AlarmList;

/** Create or update an alert rule. */
export interface SchedulingAlarmSetInput {
  /** Name of the alert rule. */
  alarm: string;
  /** Fail if the job alert already exists. */
  new?: boolean;
  /** Apply only if the job alert is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Alert only on jobs in this area. Defaults to all areas. */
  area?: string;
  /** In responses: why it sends no notifications, if its owner is gone or lacks a permission. */
  blocked?: string;
  /** Up to 20 comma-separated addresses that receive each notification as an email. */
  email?: string;
  /** Number of consecutive failed runs that triggers the alert. Default 1. */
  failures?: number;
  /** Alert only on jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Conditions to alert on: failed, late, skipped or missing. Defaults to all. */
  on?: string[];
  /** In responses: the user who set it last, and whose permissions it needs. */
  owner?: string;
  /** Interval of reminders until the job recovers, 1m to 720h. By default there are none. */
  repeat?: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key. */
  secret?: string;
  /** Report a job as missing if no run has succeeded for this long. Default 0s (disabled). */
  silence?: string;
  /** Topic that receives each notification as a message, with the code as its routing key. */
  topic?: string;
  /** Time of the last change. */
  updated?: string;
  /** URL that receives each notification as a JSON POST request. */
  url?: string;
}

export type SchedulingAlarmSetOutput = Alarm;

/** Create or update several jobs. */
export interface SchedulingApplyInput {
  /** Let a prune without fields select all jobs. */
  all?: boolean;
  /** Report the changes without applying them. */
  dry_run?: boolean;
  /** Job definitions in any order. Maximum 1000. */
  jobs: NamedSpec[];
  /** Delete the jobs that match this selector and are not in the request, up to 1000 per request. */
  prune?: Choice;
}

export type SchedulingApplyOutput = Applied;

/** Backfill past scheduled times of a job. */
export interface SchedulingBackfillInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Return the scheduled times without starting runs. */
  dry_run?: boolean;
  /** Start of the period to backfill (inclusive). Required without run. */
  from?: string;
  /** Parameters for the backfill runs. */
  params?: Record<string, string>;
  /** ID of a run of this job to repeat, instead of from and until. The new run has its scheduled time and its parameters, and the job's current definition. */
  run?: string;
  /** End of the period to backfill (exclusive). It must not be in the future. Required without run. */
  until?: string;
}

export type SchedulingBackfillOutput = Backfill;

/** Delete a calendar. */
export interface SchedulingCalendarDeleteInput {
  /** Name of the calendar. */
  calendar: string;
}

export type SchedulingCalendarDeleteOutput = SchedulingDeleted;

/** List calendars. */
export type SchedulingCalendarListInput = Record<string, never>;

export type SchedulingCalendarListOutput = CalendarList;

/** Create or update a calendar. */
export interface SchedulingCalendarSetInput {
  /** Name of the calendar. */
  calendar: string;
  /** Fail if the calendar already exists. */
  new?: boolean;
  /** Apply only if the calendar is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15). */
  days: string[];
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Store revision of the last change. */
  revision?: number;
  /** Time of the last change. */
  updated?: string;
}

export type SchedulingCalendarSetOutput = Calendar;

/** Get the job dependency graph. */
export interface SchedulingGraphInput {
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
  /** Return only the jobs connected to this job. */
  job?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingGraphOutput = Graph;

/** Delete a job. */
export interface SchedulingJobDeleteInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Delete the job only if it is at this revision. */
  if_revision?: number;
}

export type SchedulingJobDeleteOutput = SchedulingDeleted;

/** Get a job and its state. */
export interface SchedulingJobGetInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingJobGetOutput = Job;

/** List jobs. */
export interface SchedulingJobListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
  /** Filter by state: jobs whose last run failed or was missed, running jobs, or paused jobs. */
  only?: "failing" | "running" | "paused";
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingJobListOutput = JobList;

/** Create or update a job. */
export interface SchedulingJobSetInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Apply only if the job is at this revision. 0 requires that the job does not exist. */
  if_revision?: number;
  /** Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends. */
  after?: Dependency[];
  /** Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid. */
  concurrency?: "allow" | "forbid" | "replace" | "queue";
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Send the output of runs by email. Requires the smtp settings. */
  email?: Email;
  /** Minimum number of runs retained in the history. Default 100. */
  keep_runs?: number;
  /** Labels for selecting jobs, such as team=shop. */
  labels?: Record<string, string>;
  /** Delay after which a run is reported as late. Default 1m. */
  late_after?: string;
  /** Concurrency limits that the job shares with other jobs. They must exist. */
  limits?: string[];
  /** Handling of missed scheduled times. */
  misfire?: Misfire;
  /** Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry. */
  on_lost?: "retry" | "fail";
  /** Default parameters. A single run can override them. */
  params?: Record<string, string>;
  /** With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1. */
  queue_most?: number;
  /** Retry policy for failed runs. */
  retry?: Retry;
  /** Selection of the worker or host for each run. */
  routing?: Routing;
  /** Schedule of the job. A job with neither schedule nor after runs only on demand. */
  schedule?: Schedule;
  /** Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none. */
  start_within?: string;
  /** Action that each run performs. */
  target: Target;
  /** Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout. */
  timeout?: string;
}

export type SchedulingJobSetOutput = Job;

/** Delete a concurrency limit. */
export interface SchedulingLimitDeleteInput {
  /** Name of the concurrency limit. */
  limit: string;
}

export type SchedulingLimitDeleteOutput = SchedulingDeleted;

/** List concurrency limits. */
export type SchedulingLimitListInput = Record<string, never>;

export type SchedulingLimitListOutput = LimitList;

/** Create or update a concurrency limit. */
export interface SchedulingLimitSetInput {
  /** Name of the concurrency limit. The name all applies to every run, and target:NAME to the runs for one host, topic or queue. */
  limit: string;
  /** Fail if the limit already exists. */
  new?: boolean;
  /** Apply only if the limit is at this revision. 0 requires that there is none. */
  if_revision?: number;
  /** Author of the last change, as listener:principal. */
  actor?: string;
  /** Free-text description. Maximum 256 bytes. */
  description?: string;
  /** Maximum concurrent runs. 0 blocks all runs. */
  most: number;
  /** Store revision of the last change. */
  revision?: number;
  /** Number of runs that currently count towards the limit. */
  running?: number;
  /** Time of the last change. */
  updated?: string;
}

export type SchedulingLimitSetOutput = Limit;

/** Get the log of a run. */
export interface SchedulingLogInput {
  /** ID of the run. */
  run: string;
  /** Return only lines after this line number. */
  after?: number;
  /** Return only this many lines from the end. By default, the response begins with the first line. */
  tail?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type SchedulingLogOutput = SchedulingLog | SchedulingLogLine;

/** Get a summary of jobs, runs and workers. */
export interface SchedulingOverviewInput {
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
}

export type SchedulingOverviewOutput = SchedulingOverview;

/** Pause or resume jobs. */
export interface SchedulingPauseInput {
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** With job: also select all downstream jobs, to pause or resume a whole dependency graph. */
  below?: boolean;
  /** Select only this job, in area or else in the root area. */
  job?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Set to true to pause the jobs, or to false to resume them. */
  paused: boolean;
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
}

export type SchedulingPauseOutput = Paused;

/** Preview and describe a schedule. */
export interface SchedulingPreviewInput {
  /** Area of the job, used for ~, jitter and calendars. Defaults to the root area, default. */
  area?: string;
  /** Number of scheduled times to return. Default 10. */
  count?: number;
  /** List the scheduled times after this time. Defaults to now. */
  from?: string;
  /** Name of the job, used for ~ and jitter. If schedule is omitted, this job's schedule is previewed. */
  job?: string;
  /** Language of the description and the warning. Default en. */
  lang?: "en" | "zh";
  /** Schedule to preview. */
  schedule?: Schedule;
}

export type SchedulingPreviewOutput = Preview;

/** Roll a job back to an earlier version. */
export interface SchedulingRollbackInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Apply only if the job is at this revision. */
  if_revision?: number;
  /** Version to restore. */
  version: number;
}

export type SchedulingRollbackOutput = Job;

/** Run a job now. */
export interface SchedulingRunInput {
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
  /** Parameters for this run. They override the job's parameters of the same name. */
  params?: Record<string, string>;
  /** W3C traceparent that the run passes to its target. Defaults to the HTTP header of that name. An invalid one is ignored. */
  traceparent?: string;
  /** W3C tracestate that accompanies traceparent. */
  tracestate?: string;
}

export type SchedulingRunOutput = Run;

/** Report the outcome of a run. */
export interface SchedulingRunCompleteInput {
  /** ID of the run. */
  run: string;
  /** Outcome of the run. Use timed_out if the worker stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded. */
  outcome?: "succeeded" | "failed" | "timed_out" | "lost";
  /** Output of the run. The run keeps the first 32 KiB, and its log keeps 1 MiB. */
  output?: string;
  /** Fencing token of the attempt. An outdated token is rejected with stale_token, because the run has been reassigned. */
  token: number;
}

export type SchedulingRunCompleteOutput = Run;

/** Get a run. */
export interface SchedulingRunGetInput {
  /** ID of the run. */
  run: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Maximum time to wait for the run to end, such as 30s. After it, the run is returned as it is. Default 0s (do not wait). */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingRunGetOutput = Run;

/** Cancel a run. */
export interface SchedulingRunKillInput {
  /** ID of the run. */
  run: string;
}

export type SchedulingRunKillOutput = Run;

/** List the runs of a job, or all unfinished runs. */
export interface SchedulingRunListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
  /** Name of the job, in area or else in the root area. */
  job?: string;
  /** Return only runs in one of these states. The value bad matches failed, timed_out and lost. */
  states?: string[];
  /** Return only runs scheduled at or after this time. */
  since?: string;
  /** Return only runs scheduled before this time. */
  until?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingRunListOutput = RunList;

/** List the recent runs of several jobs. */
export interface SchedulingTimelineInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Select only jobs in this area. Defaults to all areas. */
  area?: string;
  /** Select only jobs with all of these labels, such as team=shop. */
  labels?: string[];
  /** Select only jobs whose name has this prefix. */
  prefix?: string;
  /** Start of the period. Defaults to 24 hours ago. */
  since?: string;
  /** End of the period. Defaults to now. */
  until?: string;
  /** Return only failed, lost and timed-out runs, and only the jobs that have them. */
  failed?: boolean;
  /** Maximum runs per job; the newest are returned. Default 100. */
  most?: number;
}

export type SchedulingTimelineOutput = Timeline;

/** List the versions of a job. */
export interface SchedulingVersionListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Area of the job. Defaults to the root area, default. */
  area?: string;
  /** Name of the job. */
  job: string;
}

export type SchedulingVersionListOutput = VersionList;

/** Deregister a worker. */
export interface SchedulingWorkerLeaveInput {
  /** ID of the worker. */
  worker: string;
  /** For the stream of runs: include traceparent and tracestate. */
  trace_context?: boolean;
}

export type SchedulingWorkerLeaveOutput = SchedulingDeleted;

/** List workers. */
export interface SchedulingWorkerListInput {
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Filter by area. */
  area?: string;
  /** Return only workers that serve this queue. */
  queue?: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type SchedulingWorkerListOutput = SchedulingWorkerList;

/** Report progress and poll for runs. */
export interface SchedulingWorkerPollInput {
  /** ID of the worker. */
  worker: string;
  /** Maximum time to wait for runs or cancellations, such as 10s (a third of the default lease). Default 0s (do not wait). */
  wait?: string;
  /** Finished runs. Repeat them in each poll until a response arrives. */
  done?: DoneRun[];
  /** Drain the worker: it receives no new runs but keeps its current ones. */
  leaving?: boolean;
  /** Log output of the worker's runs since the previous poll. */
  log?: LogText[];
  /** Return immediately and without runs, for a worker that receives them from its stream. The running field then needs only the runs that report progress. */
  report_only?: boolean;
  /** All runs that the worker is executing. An assigned run that is not listed is redelivered; after 3 deliveries the attempt is lost. */
  running?: RunningRun[];
  /** Include the new timeouts of the running runs whose jobs have changed. */
  timeouts?: boolean;
  /** Include traceparent and tracestate in the assigned runs. */
  trace_context?: boolean;
}

export type SchedulingWorkerPollOutput = Polled;

/** Register a worker. */
export interface SchedulingWorkerRegisterInput {
  /** Area of the worker's queues. Defaults to the root area, default. */
  area?: string;
  /** Labels that describe the worker. */
  labels?: Record<string, string>;
  /** Display name of the worker, such as its host and process ID. */
  name?: string;
  /** Queues that the worker serves. Maximum 32. */
  queues: string[];
  /** Maximum concurrent runs of the worker. Default 1. */
  slots?: number;
  /** Weight of the worker in weighted routing. Default 1. */
  weight?: number;
}

export type SchedulingWorkerRegisterOutput = SchedulingRegistered;

/** Apply a manifest. */
export interface SystemApplyInput {
  /** Alert rules. */
  alerts?: AlertsRule[];
  /** Apps. */
  apps?: AppItem[];
  /** Areas. */
  areas?: WarehouseCreateRequest[];
  /** Bindings of topics to queues. */
  bindings?: BindingItem[];
  /** Calendars of jobs. */
  calendars?: CalendarItem[];
  /** Like dry_run, but the permission to read an item suffices. The secrets of an item that the caller may not set are not compared. */
  check?: boolean;
  /** Published configuration items. */
  config?: ConfigItem[];
  /** Settings of configuration groups. */
  config_groups?: ConfigGroupItem[];
  /** Like force, for single items, each as LIST/NAME of a dry run's change. */
  confirmed?: string[];
  /** Return the changes without making them. */
  dry_run?: boolean;
  /** Also make the changes that have a warning, because they destroy something that no manifest restores, such as messages or keys. */
  force?: boolean;
  /** ID generators. */
  generators?: CreateRequest[];
  /** Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard. */
  instances?: InstanceItem[];
  /** Jobs. */
  jobs?: NamedSpec[];
  /** Concurrency limits of jobs. */
  limits?: LimitItem[];
  /** Pipelines. */
  pipelines?: PipelineItem[];
  /** Policies of queues and exchanges. */
  policies?: PolicyItem[];
  /** Delete the items that this set applied earlier, and that no set lists any more. */
  prune?: boolean;
  /** Queues. */
  queues?: QueueItem[];
  /** Quotas of key prefixes. */
  quotas?: QuotaItem[];
  /** Also start a release for an unchanged app whose release has failed or was rolled back, as applying the app alone does. */
  redeploy?: boolean;
  /** With source: the repository that holds that path. Pruning what came from another needs force. */
  repository?: string;
  /** Roles. */
  roles?: RoleItem[];
  /** Sampling rates of traces. */
  sampling?: SamplingItem[];
  /** Scopes, which select the area of a configuration client. */
  scopes?: ScopeItem[];
  /** Service accounts, without their keys. */
  service_accounts?: AccountItem[];
  /** Service definitions, without their instances. */
  services?: ServiceItem[];
  /** Name under which the cluster remembers the items, for pruning. */
  set?: string;
  /** Path from which the name of the set was derived, if it was. Pruning what came from another path needs force. */
  source?: string;
  /** Topics. */
  topics?: TopicItem[];
  /** Hashes of the packages that a dry run takes as uploaded. */
  uploads?: string[];
  /** Groups of users and service accounts. */
  user_groups?: UserGroupItem[];
  /** Users. */
  users?: UserItem[];
  /** Virtual hosts. */
  virtual_hosts?: VirtualHostItem[];
  /** Webhooks of queues. */
  webhooks?: WebhookItem[];
}

export type SystemApplyOutput = AppliedManifest;

/** List active alerts with their remedies, most severe first. */
export interface SystemAttentionInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemAttentionOutput = Attention;

/** List connected and blocked clients. */
export interface SystemClientsInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** List all clients, in place of up to 1,000 per node and listener. */
  all?: boolean;
}

export type SystemClientsOutput = ClientList;

/** Make clients reconnect, to another node if they know one. */
export interface SystemClientsRedirectInput {
  /** Redirect only connections from this address or network, such as 10.2.0.0/16. An address with a port selects one connection. */
  address?: string;
  /** Redirect only this user's connections. */
  name?: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemClientsRedirectOutput = Redirected;

/** Block a client temporarily. */
export interface SystemClientsRefuseInput {
  /** Address or network to block, such as 10.2.0.0/16. If name is also set, both must match. */
  address?: string;
  /** Duration of the block, up to 24h; 0s lifts it. */
  for: string;
  /** User to block. */
  name?: string;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemClientsRefuseOutput = ClientList;

/** Get the cluster's nodes, leader, quorum and lag as this node sees them. */
export type SystemClusterInput = Record<string, never>;

export type SystemClusterOutput = Cluster;

/** Compare the state hashes of all nodes. */
export interface SystemCompareHashesInput {
  content?: boolean;
}

export type SystemCompareHashesOutput = HashReport;

/** List what uses the disk of a node's data directory. */
export interface SystemDiskInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemDiskOutput = DiskUsage;

/** Export a manifest. */
export interface SystemExportInput {
  /** Lists to export, such as queues. Default: all. */
  lists?: string[];
}

export type SystemExportOutput = ExportedManifest;

/** Finalize an upgrade by raising the cluster version. */
export type SystemFinalizeInput = Record<string, never>;

export type SystemFinalizeOutput = Finalized;

/** Hand the cluster over to its standby, or undo that. */
export interface SystemHandoverInput {
  /** With undo: serve again although the store cannot be reached. The standby must not be promoted. */
  force?: boolean;
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Serve again, unless the standby was promoted. */
  undo?: boolean;
}

export type SystemHandoverOutput = BackupStatus;

/** Get a node's metrics for the last hour. */
export interface SystemHistoryInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Comma-separated series names. Default: all of writes (state changes per second), requests, errors, ids (per second), request_p99, commit_p99, sync_p99 (seconds), cpu (cores), memory, state_bytes (bytes) and files. */
  series?: string;
  /** Aggregate the metrics of all responding nodes: latencies are those of the slowest node, writes are the same on every node, and the rest are summed. */
  cluster?: boolean;
  /** How far to look back. Default and maximum: 1h. */
  since?: string;
  /** Interval between points, a multiple of the default of 10s. Within an interval, rates are averaged, and latencies and sizes use the maximum. */
  step?: string;
}

export type SystemHistoryOutput = History;

/** Invite a new node and get its join command. */
export interface SystemInviteInput {
  /** Host name or IP address of the new node, if it cannot determine this itself. */
  host?: string;
  /** ID of the new node. Default: the next free one of n1, n2, … */
  id?: string;
  /** Whether the node joins as a read replica, which does not vote. */
  replica?: boolean;
  /** Lifetime of the join token, from 1m to 720h. Default: 24h. */
  ttl?: string;
}

export type SystemInviteOutput = Invitation;

/** Transfer leadership to a given node or the most up-to-date one. */
export interface SystemLeaderTransferInput {
  to?: string;
}

export type SystemLeaderTransferOutput = Done;

/** Get a node's recent log lines. */
export interface SystemLogInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
  /** Minimum log level. */
  level?: "debug" | "info" | "warn" | "error";
  /** Words that a line must contain, ignoring case. A leading minus excludes lines that contain the word. */
  q?: string;
  /** Return only lines after this line number. */
  after?: number;
  /** Maximum number of lines. Default: 200. Without after, the newest lines are returned. */
  limit?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type SystemLogOutput = Log | LogLine;

/** Turn a node's maintenance mode on or off. */
export interface SystemMaintenanceInput {
  /** Node ID. */
  id: string;
  /** Enter maintenance even if no other node would be left to serve requests, or a stream needs this node. */
  force?: boolean;
  /** True enters maintenance mode; false leaves it. */
  on: boolean;
  /** Reason for the maintenance, shown to other operators; up to 256 bytes. */
  reason?: string;
}

export type SystemMaintenanceOutput = undefined;

/** Promote a read replica or a joining node to voter. */
export interface SystemMemberPromoteInput {
  id: string;
  caught_up?: boolean;
}

export type SystemMemberPromoteOutput = Done;

/** Remove a node permanently. */
export interface SystemMemberRemoveInput {
  id: string;
  force?: boolean;
}

export type SystemMemberRemoveOutput = Done;

/** Get a node's status. */
export interface SystemNodeInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemNodeOutput = Self;

/** Let a restored cluster act on other systems. */
export type SystemResumeInput = Record<string, never>;

export type SystemResumeOutput = Resumed;

/** Search keys, values, configuration and other resources. */
export interface SystemSearchInput {
  /** Search terms: up to 8 words, 256 bytes in total. A result contains all of them, in any order and any case. */
  q: string;
  /** Kinds of resources to search, separated by commas, such as keys,values. */
  kinds?: string;
  /** Search only names, not contents, which is much faster. */
  names?: boolean;
  /** Maximum number of results. Defaults to 20. */
  limit?: number;
  /** Return all results in pages of 1,000, sorted by kind, location and name, and search without a time limit. */
  all?: boolean;
  /** With all: the next_page_token from the previous page of the same search. */
  page_token?: string;
}

export type SystemSearchOutput = SearchResults;

/** Get the cluster's CAs, keys, invitations and rotation progress. */
export type SystemSecurityInput = Record<string, never>;

export type SystemSecurityOutput = Security;

/** Start securing the cluster, or rotating its CA or cluster key. */
export interface SystemSecurityChangeInput {
  /** For change authority, with certificate and without key: the CA key stays outside the cluster, and certificates are signed manually. */
  by_hand?: boolean;
  /** For change authority: a CA certificate issued by your organisation, followed by its chain, as PEM. If omitted, the cluster generates a CA. */
  certificate?: string;
  /** Change to start. secure: issue certificates to an insecure cluster. authority: rotate the CA. key: rotate the cluster key. */
  change: "secure" | "authority" | "key";
  /** How long the old CA stays trusted after the last node has stopped using it. Default: 720h. */
  keep_old?: string;
  /** Private key of the CA certificate, as PEM. It is stored encrypted and never returned. */
  key?: string;
  /** For change authority: generate a self-signed CA even though the current one was issued externally. */
  self_signed?: boolean;
}

export type SystemSecurityChangeOutput = Security;

/** List a node's components with their dependencies and states. */
export interface SystemServicesInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemServicesOutput = Services;

/** Close a client session. */
export interface SystemSessionCloseInput {
  /** ID of the session. Whoever knows it can use or close the session. */
  id: string;
}

export type SystemSessionCloseOutput = undefined;

/** Open a client session. */
export type SystemSessionOpenInput = Record<string, never>;

export type SystemSessionOpenOutput = PeerSession;

/** Forget a set of manifests. */
export interface SystemSetForgetInput {
  /** Name of the set. */
  set?: string;
}

export type SystemSetForgetOutput = ManifestSet;

/** List the sets of manifests. */
export interface SystemSetListInput {
  /** Only this set. */
  set?: string;
  /** Only the items of this list, such as queues. */
  list?: string;
  /** Only the item of this name in the list. */
  name?: string;
}

export type SystemSetListOutput = ManifestSetList;

/** List a node's effective settings and their origins. */
export interface SystemSettingsInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemSettingsOutput = Settings;

/** Get a task's progress and result. */
export interface SystemTaskInput {
  /** Task ID. */
  id: string;
}

export type SystemTaskOutput = Task;

/** Cancel a task. */
export interface SystemTaskCancelInput {
  /** Task ID. */
  id: string;
}

export type SystemTaskCancelOutput = Task;

/** List running and recent background tasks. */
export interface SystemTasksInput {
  /** ID of the node that should respond. Defaults to the node that receives the request. */
  node?: string;
}

export type SystemTasksOutput = TaskList;

/** Run several operations atomically. */
export interface SystemTxnInput {
  /** Steps to run, in order. Maximum txn.max_steps. */
  steps: Step[];
}

export type SystemTxnOutput = Answer;

/** Watch changes of any kind in one stream. */
export interface SystemWatchInput {
  /** Subject to watch: keys:PREFIX (such as keys:app/), config:GROUP@AREA (a group in an area and its ancestors; either part is optional), areas, generators, locks, elections, cluster, attention or tasks. Can be repeated up to 32 times. */
  of: string[];
  /** Report changes after this store revision. By default, only new changes are reported. */
  revision?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
}

export type SystemWatchOutput = Message;

/** Find traces by service, status, duration or attribute. */
export interface TracesFindInput {
  /** Name of the service. Defaults to all that the caller may read. */
  service?: string;
  /** Name of the operation. Defaults to all. */
  operation?: string;
  /** Return only spans whose status is an error. */
  failed?: boolean;
  /** Return only spans that took at least this long. */
  min_duration?: string;
  /** Which traces come first. Defaults to newest. */
  order?: "newest" | "slowest";
  /** Maximum number of traces. Defaults to 20. */
  limit?: number;
  /** Length of the period, which ends at to. Defaults to 1h. */
  since?: string;
  /** Start of the period, in place of since. */
  from?: string;
  /** End of the period. Defaults to now. */
  to?: string;
  /** Up to 16 KEY=VALUE pairs, separated by spaces, that a span, with its events, scope and resource, must all have. A key or value may be a JSON string. */
  attributes?: string;
  /** Return only spans that took at most this long. By default, or with 0, there is no maximum. */
  max_duration?: string;
  /** Return only traces in which no span that the caller may read has failed. */
  succeeded?: boolean;
}

export type TracesFindOutput = TraceList;

/** Get a trace. */
export interface TracesGetInput {
  /** ID of the trace: 32 hexadecimal digits. */
  trace_id: string;
}

export type TracesGetOutput = Trace;

/** Get a sampling rate for a Jaeger remote sampler. */
export interface TracesJaegerSamplingInput {
  /** Name of the service. Omit it for the default rate. */
  service?: string;
}

export type TracesJaegerSamplingOutput = SamplingStrategy;

/** Get the calls between services. */
export interface TracesMapInput {
  /** Length of the period, which ends at to. Defaults to 1h. */
  since?: string;
  /** Start of the period, in place of since. */
  from?: string;
  /** End of the period. Defaults to now. */
  to?: string;
}

export type TracesMapOutput = Map;

/** Get the metrics of a service by time and by operation. */
export interface TracesMetricsInput {
  /** Name of the service. */
  service?: string;
  /** Name of the operation. By default, total and points cover the service's requests. */
  operation?: string;
  /** Length of a point. Minutes are kept for 3 days, hours for 30 and days (UTC) for 300. By default the period decides. */
  step?: "minute" | "hour" | "day";
  /** Length of the period, which ends at to. Defaults to 1h. */
  since?: string;
  /** Start of the period, in place of since. */
  from?: string;
  /** End of the period. Defaults to now. */
  to?: string;
}

export type TracesMetricsOutput = Metrics;

/** Send spans by OTLP. */
export type TracesOtlpInput = Record<string, never>;

export type TracesOtlpOutput = Record<string, unknown>;

/** Return a service to the default sampling rate. */
export interface TracesSamplingDeleteInput {
  /** Name of the service. Omit it for the default of all services. */
  service?: string;
}

export type TracesSamplingDeleteOutput = undefined;

/** List sampling rates. */
export type TracesSamplingListInput = Record<string, never>;

export type TracesSamplingListOutput = SamplingList;

/** Set the sampling rate of a service. */
export interface TracesSamplingSetInput {
  /** Fail if the service already has a rate. */
  new?: boolean;
  /** Probability with which a trace is recorded, from 0 to 1. */
  rate: number;
  /** Name of the service. Omit it for the default of all services. */
  service?: string;
}

export type TracesSamplingSetOutput = Sampling;

/** List services with their requests, errors and latency. */
export interface TracesServicesInput {
  /** Length of the period, which ends at to. Defaults to 1h. */
  since?: string;
  /** Start of the period, in place of since. */
  from?: string;
  /** End of the period. Defaults to now. */
  to?: string;
}

export type TracesServicesOutput = TracesServiceList;

/** Compact the history. */
export interface WarehouseCompactInput {
  /** Oldest revision that remains readable. */
  revision: number;
}

export type WarehouseCompactOutput = Compacted;

/** Copy or rename a key or a folder. */
export interface WarehouseCopyInput {
  /** Return the number of keys that would be written, and the first of them, without changing anything. */
  dry_run?: boolean;
  /** Source key, or source folder with a trailing slash. */
  from: string;
  /** Action for destination keys that already exist. Defaults to refuse. Skipped keys are not moved. */
  if_exists?: "refuse" | "skip" | "replace";
  /** Apply only if no source or replaced key has changed after this revision, such as the revision of a dry run. */
  if_unchanged_since?: number;
  /** Delete the source keys. */
  move?: boolean;
  /** Destination name. It must end with a slash if and only if from does. */
  to: string;
}

export type WarehouseCopyOutput = Copied;

/** Defragment this node's state file. */
export type WarehouseDefragInput = Record<string, never>;

export type WarehouseDefragOutput = Space;

/** Delete a key. */
export interface WarehouseDeleteInput {
  /** The key. It spans the rest of the path and may contain slashes. */
  key: string;
  /** Apply only if the key is at this mod revision. 0 requires that the key does not exist. */
  if_revision?: number;
  /** Apply only while this lock is held with the given token. */
  if_lock?: string;
  /** Apply only while this election is led with the given token. */
  if_election?: string;
  /** Fencing token for if_lock or if_election. An outdated token is rejected with stale_token. */
  token?: number;
}

export type WarehouseDeleteOutput = DeletedKey;

/** Delete keys. */
export interface WarehouseDeleteRangeInput {
  /** Select the keys with this prefix. */
  prefix?: string;
  /** First key of the range (inclusive). Cannot be combined with prefix. */
  start?: string;
  /** End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix. */
  end?: string;
  /** Delete all keys, in place of a prefix or range. */
  all?: boolean;
  /** Return the number of matching keys, and the first of them, without deleting anything. */
  dry_run?: boolean;
  /** Apply only while this lock is held with the given token. */
  if_lock?: string;
  /** Apply only while this election is led with the given token. */
  if_election?: string;
  /** Fencing token for if_lock or if_election. An outdated token is rejected with stale_token. */
  token?: number;
}

export type WarehouseDeleteRangeOutput = DeletedKeys;

/** List the keys that differ between two revisions. */
export interface WarehouseDiffInput {
  /** Select a single key. */
  key?: string;
  /** Select the keys with this prefix. */
  prefix?: string;
  /** First key of the range (inclusive). */
  start?: string;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Select all keys. */
  all?: boolean;
  /** Older revision to compare. */
  from: number;
  /** Newer revision to compare. Defaults to the latest. */
  to?: number;
  /** Maximum number of keys to return. */
  limit?: number;
}

export type WarehouseDiffOutput = Differences;

/** Campaign in an election. */
export interface WarehouseElectionAcquireInput {
  /** Name of the lock or election. */
  name: string;
  /** Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately. */
  wait?: string;
  /** Name of the caller, such as host1:4711. Other clients can see it. */
  holder: string;
  /** Lease to attach the claim to. If omitted, the server grants a lease with the given ttl. */
  lease?: string;
  /** Keep the place in the queue if the wait expires. */
  stay?: boolean;
  /** TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease. */
  ttl?: string;
}

export type WarehouseElectionAcquireOutput = Claim;

/** Get the leader of an election. */
export interface WarehouseElectionGetInput {
  /** Name of the lock or election. */
  name: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Last fencing token that the caller saw, or 0 for no holder. The watch first reports a holder that differs from it. */
  token?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseElectionGetOutput = Claim;

/** List elections. */
export interface WarehouseElectionListInput {
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseElectionListOutput = ClaimList;

/** Release a claim. */
export interface WarehouseElectionReleaseInput {
  /** Name of the lock or election. */
  name: string;
  /** Lease of the claim. */
  lease: string;
  /** Release the claim only if it has this fencing token. */
  token?: number;
  /** Also revoke the lease. */
  revoke?: boolean;
}

export type WarehouseElectionReleaseOutput = Changed;

/** Watch a folder. */
export interface WarehouseFolderWatchInput {
  /** The folder, including the trailing slash. It spans the rest of the path. */
  path: string;
  /** Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned. */
  revision?: number;
  /** Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately. */
  wait?: string;
}

export type WarehouseFolderWatchOutput = FolderStep;

/** Get a key. */
export interface WarehouseGetInput {
  /** The key. It spans the rest of the path and may contain slashes. */
  key: string;
  /** Return the raw value instead of JSON. */
  raw?: boolean;
  /** Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned. */
  revision?: number;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseGetOutput = KeyAnswer;

/** Get the history of a key. */
export interface WarehouseHistoryInput {
  /** The key. It spans the rest of the path and may contain slashes. */
  key: string;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Return only versions older than this revision. To page, pass the last mod_revision of the previous page. */
  before?: number;
  /** Maximum entries per page. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit. */
  limit?: number;
  /** Set to false to omit the values. */
  values?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseHistoryOutput = KeyHistory;

/** Import a batch of keys or leases. */
export interface WarehouseImportInput {
  /** One of load (keys without history), replay (changes with history), leases, open and discard. */
  action: string;
  /** Identifies the migration and the batch. The server sets the position. */
  fence: Fence;
  /** For load, keys in ascending order. For replay, changes in revision order. */
  keys?: ImportedKey[];
  /** For leases: the leases to set. */
  leases?: ImportedLease[];
  /** For load: further batches follow. */
  more?: boolean;
  /** For load, the source's revision. For replay, the last revision that the batch completes. */
  revision?: number;
}

export type WarehouseImportOutput = ImportResult;

/** List the imported leases. */
export interface WarehouseImportLeasesInput {
  /** Lowest lease ID to return. */
  from?: string;
}

export type WarehouseImportLeasesOutput = ImportedLeases;

/** Get the state of the key import. */
export type WarehouseImportStatusInput = Record<string, never>;

export type WarehouseImportStatusOutput = ImportStatus;

/** Get a lease and its remaining time. */
export interface WarehouseLeaseGetInput {
  /** ID of the lease. */
  id: string;
  /** Include the keys attached to the lease. */
  keys?: boolean;
}

export type WarehouseLeaseGetOutput = Lease;

/** Grant a lease. */
export interface WarehouseLeaseGrantInput {
  /** Lease ID, from 1 to 9223372036854775807. If omitted, the server chooses one. */
  id?: string;
  /** Time to live, from 1s to 9000000000s. */
  ttl: string;
}

export type WarehouseLeaseGrantOutput = Lease;

/** Keep a lease alive. */
export interface WarehouseLeaseKeepaliveInput {
  /** ID of the lease. */
  id: string;
}

export type WarehouseLeaseKeepaliveOutput = Lease;

/** List leases. */
export interface WarehouseLeaseListInput {
  /** Include each lease's remaining time and attached keys, locks and elections. */
  detail?: boolean;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseLeaseListOutput = LeaseList;

/** Revoke a lease. */
export interface WarehouseLeaseRevokeInput {
  /** ID of the lease. */
  id: string;
}

export type WarehouseLeaseRevokeOutput = Changed;

/** Set the store-wide size limit. */
export interface WarehouseLimitSetInput {
  /** Size limit of the store in bytes: at least 65536, or 0 for the default. */
  limit_bytes: number;
}

export type WarehouseLimitSetOutput = Space;

/** Acquire a lock. */
export interface WarehouseLockAcquireInput {
  /** Name of the lock or election. */
  name: string;
  /** Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately. */
  wait?: string;
  /** Name of the caller, such as host1:4711. Other clients can see it. */
  holder: string;
  /** Lease to attach the claim to. If omitted, the server grants a lease with the given ttl. */
  lease?: string;
  /** Keep the place in the queue if the wait expires. */
  stay?: boolean;
  /** TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease. */
  ttl?: string;
}

export type WarehouseLockAcquireOutput = Claim;

/** Get a lock. */
export interface WarehouseLockGetInput {
  /** Name of the lock or election. */
  name: string;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Last fencing token that the caller saw, or 0 for no holder. The watch first reports a holder that differs from it. */
  token?: number;
  /** Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision. */
  wait?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseLockGetOutput = Claim;

/** List locks. */
export interface WarehouseLockListInput {
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size. */
  limit?: number;
  /** The next_page_token from the previous page of the same query. */
  page_token?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseLockListOutput = ClaimList;

/** Release a claim. */
export interface WarehouseLockReleaseInput {
  /** Name of the lock or election. */
  name: string;
  /** Lease of the claim. */
  lease: string;
  /** Release the claim only if it has this fencing token. */
  token?: number;
  /** Also revoke the lease. */
  revoke?: boolean;
}

export type WarehouseLockReleaseOutput = Changed;

/** Put a key. */
export interface WarehousePutInput {
  /** The key. It spans the rest of the path and may contain slashes. */
  key: string;
  /** Apply only if the key is at this mod revision. 0 requires that the key does not exist. */
  if_revision?: number;
  /** Delete the key after this time, such as 30s. Minimum 1s. A put without ttl makes the key permanent. */
  ttl?: string;
  /** Attach the key to this lease, so that it is deleted when the lease ends. Cannot be combined with ttl. */
  lease?: string;
  /** Apply only while this lock is held with the given token. */
  if_lock?: string;
  /** Apply only while this election is led with the given token. */
  if_election?: string;
  /** Fencing token for if_lock or if_election. An outdated token is rejected with stale_token. */
  token?: number;
  /** The request body. */
  body?: Uint8Array;
}

export type WarehousePutOutput = Written;

/** List quotas. */
export type WarehouseQuotaListInput = Record<string, never>;

export type WarehouseQuotaListOutput = QuotaList;

/** Set the quota of a prefix. */
export interface WarehouseQuotaSetInput {
  /** Fail if the prefix already has a quota. */
  new?: boolean;
  /** Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit. */
  if_limits?: number[];
  /** Maximum total size of the keys and their current values, in bytes. */
  max_bytes?: number;
  /** Maximum number of keys. */
  max_keys?: number;
  /** Maximum open watches per node. */
  max_watches?: number;
  /** Key prefix that the quota applies to. Empty means all keys. */
  prefix: string;
  /** Maximum puts per second. */
  write_rate?: number;
}

export type WarehouseQuotaSetOutput = Quota;

/** List keys. */
export interface WarehouseRangeInput {
  /** Select the keys with this prefix. */
  prefix?: string;
  /** First key of the range (inclusive). Cannot be combined with prefix. */
  start?: string;
  /** End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix. */
  end?: string;
  /** Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned. */
  revision?: number;
  /** Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request. */
  stale?: boolean;
  /** Omit the values. */
  keys_only?: boolean;
  /** Return brief_items in place of items, which halves the time that a client needs to read a long list. */
  brief?: boolean;
  /** Also return the number of keys in the whole range. */
  count?: boolean;
  /** Maximum entries per page. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit. */
  limit?: number;
  /** The next_page_token of the previous page of the same query. */
  page_token?: string;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseRangeOutput = KeyList;

/** Roll back a key or a prefix. */
export interface WarehouseRollbackInput {
  /** Select all keys. */
  all?: boolean;
  /** Return the number of keys that would change, and the first of them, without changing anything. */
  dry_run?: boolean;
  /** End of the range (exclusive). Requires start. */
  end?: string;
  /** Fail if one of the keys changed after this key revision, such as that of a dry run. */
  if_unchanged_since?: number;
  /** Select a single key. */
  key?: string;
  /** Select the keys with this prefix. */
  prefix?: string;
  /** Key revision to restore the keys to. */
  revision?: number;
  /** First key of the range (inclusive). */
  start?: string;
  /** Store revision to restore the keys to, instead of revision. */
  store_revision?: number;
}

export type WarehouseRollbackOutput = Rollback;

/** Get the storage usage. */
export type WarehouseSpaceInput = Record<string, never>;

export type WarehouseSpaceOutput = Space;

/** Get the status of the key-value store. */
export interface WarehouseStatusInput {
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseStatusOutput = WarehouseStatus;

/** List one level of the key tree. */
export interface WarehouseTreeInput {
  /** Prefix whose children to list, such as app/. Defaults to the top level. */
  prefix?: string;
  /** Separator of folder names. Defaults to a slash. */
  delimiter?: string;
  /** Continue after this child, the last one of the previous page. */
  after?: string;
  /** Maximum number of children. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit. */
  limit?: number;
  /** Allow a stale read from this node's local state. */
  stale?: boolean;
  /** Read consistency. consistency=stale is equivalent to stale=true. */
  consistency?: "linearizable" | "stale";
}

export type WarehouseTreeOutput = TreeLevel;

/** Run a key-value transaction. */
export interface WarehouseTxnInput {
  /** Operations to run if a condition is false. */
  else?: Operation[];
  /** Conditions. If all are true, the operations in then run; otherwise those in else run. */
  if?: Condition[];
  /** Reject the transaction with stale_token unless these fencing tokens are still current. */
  if_holding?: Held[];
  /** Operations to run if all conditions are true. */
  then?: Operation[];
}

export type WarehouseTxnOutput = Result;

/** Watch keys. */
export interface WarehouseWatchInput {
  /** Select the keys with this prefix. */
  prefix?: string;
  /** First key of the range (inclusive). Cannot be combined with prefix. */
  start?: string;
  /** End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix. */
  end?: string;
  /** Select a single key. */
  key?: string;
  /** Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned. */
  revision?: number;
  /** Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately. */
  wait?: string;
  /** Include the previous version with each change. */
  prev?: boolean;
  /** Set to false to omit the values. */
  values?: boolean;
}

export type WarehouseWatchOutput = KeyEvents;

/** The request and the response of each operation. */
export interface Operations {
  "alerts-list": { request: AlertsListInput; response: AlertsListOutput };
  "alerts-rule-alerts": { request: AlertsRuleAlertsInput; response: AlertsRuleAlertsOutput };
  "alerts-rule-delete": { request: AlertsRuleDeleteInput; response: AlertsRuleDeleteOutput };
  "alerts-rule-get": { request: AlertsRuleGetInput; response: AlertsRuleGetOutput };
  "alerts-rule-list": { request: AlertsRuleListInput; response: AlertsRuleListOutput };
  "alerts-rule-set": { request: AlertsRuleSetInput; response: AlertsRuleSetOutput };
  "alerts-rule-test": { request: AlertsRuleTestInput; response: AlertsRuleTestOutput };
  "alerts-silence-delete": { request: AlertsSilenceDeleteInput; response: AlertsSilenceDeleteOutput };
  "alerts-silence-list": { request: AlertsSilenceListInput; response: AlertsSilenceListOutput };
  "alerts-silence-set": { request: AlertsSilenceSetInput; response: AlertsSilenceSetOutput };
  "apps-apply": { request: AppsApplyInput; response: AppsApplyOutput };
  "apps-delete": { request: AppsDeleteInput; response: AppsDeleteOutput };
  "apps-get": { request: AppsGetInput; response: AppsGetOutput };
  "apps-list": { request: AppsListInput; response: AppsListOutput };
  "apps-logs": { request: AppsLogsInput; response: AppsLogsOutput };
  "apps-promote": { request: AppsPromoteInput; response: AppsPromoteOutput };
  "apps-releases": { request: AppsReleasesInput; response: AppsReleasesOutput };
  "apps-restart": { request: AppsRestartInput; response: AppsRestartOutput };
  "apps-rollback": { request: AppsRollbackInput; response: AppsRollbackOutput };
  "apps-stop": { request: AppsStopInput; response: AppsStopOutput };
  "apps-watch": { request: AppsWatchInput; response: AppsWatchOutput };
  "areas-create": { request: AreasCreateInput; response: AreasCreateOutput };
  "areas-create-put": { request: AreasCreatePutInput; response: AreasCreatePutOutput };
  "areas-delete": { request: AreasDeleteInput; response: AreasDeleteOutput };
  "areas-get": { request: AreasGetInput; response: AreasGetOutput };
  "areas-levels": { request: AreasLevelsInput; response: AreasLevelsOutput };
  "areas-list": { request: AreasListInput; response: AreasListOutput };
  "areas-update": { request: AreasUpdateInput; response: AreasUpdateOutput };
  "audit-export": { request: AuditExportInput; response: AuditExportOutput };
  "audit-list": { request: AuditListInput; response: AuditListOutput };
  "audit-verify": { request: AuditVerifyInput; response: AuditVerifyOutput };
  "auth-access-token": { request: AuthAccessTokenInput; response: AuthAccessTokenOutput };
  "auth-account-delete": { request: AuthAccountDeleteInput; response: AuthAccountDeleteOutput };
  "auth-account-list": { request: AuthAccountListInput; response: AuthAccountListOutput };
  "auth-account-register": { request: AuthAccountRegisterInput; response: AuthAccountRegisterOutput };
  "auth-account-set": { request: AuthAccountSetInput; response: AuthAccountSetOutput };
  "auth-can": { request: AuthCanInput; response: AuthCanOutput };
  "auth-certificate-create": { request: AuthCertificateCreateInput; response: AuthCertificateCreateOutput };
  "auth-device": { request: AuthDeviceInput; response: AuthDeviceOutput };
  "auth-device-session": { request: AuthDeviceSessionInput; response: AuthDeviceSessionOutput };
  "auth-disable": { request: AuthDisableInput; response: AuthDisableOutput };
  "auth-enable": { request: AuthEnableInput; response: AuthEnableOutput };
  "auth-group-delete": { request: AuthGroupDeleteInput; response: AuthGroupDeleteOutput };
  "auth-group-list": { request: AuthGroupListInput; response: AuthGroupListOutput };
  "auth-group-set": { request: AuthGroupSetInput; response: AuthGroupSetOutput };
  "auth-import": { request: AuthImportInput; response: AuthImportOutput };
  "auth-import-digests": { request: AuthImportDigestsInput; response: AuthImportDigestsOutput };
  "auth-key-create": { request: AuthKeyCreateInput; response: AuthKeyCreateOutput };
  "auth-key-delete": { request: AuthKeyDeleteInput; response: AuthKeyDeleteOutput };
  "auth-login": { request: AuthLoginInput; response: AuthLoginOutput };
  "auth-logout": { request: AuthLogoutInput; response: AuthLogoutOutput };
  "auth-oidc": { request: AuthOidcInput; response: AuthOidcOutput };
  "auth-oidc-callback": { request: AuthOidcCallbackInput; response: AuthOidcCallbackOutput };
  "auth-password": { request: AuthPasswordInput; response: AuthPasswordOutput };
  "auth-public-keys": { request: AuthPublicKeysInput; response: AuthPublicKeysOutput };
  "auth-role-delete": { request: AuthRoleDeleteInput; response: AuthRoleDeleteOutput };
  "auth-role-list": { request: AuthRoleListInput; response: AuthRoleListOutput };
  "auth-role-set": { request: AuthRoleSetInput; response: AuthRoleSetOutput };
  "auth-rotate": { request: AuthRotateInput; response: AuthRotateOutput };
  "auth-rules-explain": { request: AuthRulesExplainInput; response: AuthRulesExplainOutput };
  "auth-self": { request: AuthSelfInput; response: AuthSelfOutput };
  "auth-session-end": { request: AuthSessionEndInput; response: AuthSessionEndOutput };
  "auth-session-list": { request: AuthSessionListInput; response: AuthSessionListOutput };
  "auth-token-create": { request: AuthTokenCreateInput; response: AuthTokenCreateOutput };
  "auth-token-delete": { request: AuthTokenDeleteInput; response: AuthTokenDeleteOutput };
  "auth-token-list": { request: AuthTokenListInput; response: AuthTokenListOutput };
  "auth-token-revoke": { request: AuthTokenRevokeInput; response: AuthTokenRevokeOutput };
  "auth-user-delete": { request: AuthUserDeleteInput; response: AuthUserDeleteOutput };
  "auth-user-list": { request: AuthUserListInput; response: AuthUserListOutput };
  "auth-user-sessions-end": { request: AuthUserSessionsEndInput; response: AuthUserSessionsEndOutput };
  "auth-user-set": { request: AuthUserSetInput; response: AuthUserSetOutput };
  "authorities": { request: AuthoritiesInput; response: AuthoritiesOutput };
  "backup-list": { request: BackupListInput; response: BackupListOutput };
  "backup-save": { request: BackupSaveInput; response: BackupSaveOutput };
  "backup-status": { request: BackupStatusInput; response: BackupStatusOutput };
  "backup-take": { request: BackupTakeInput; response: BackupTakeOutput };
  "backup-upload": { request: BackupUploadInput; response: BackupUploadOutput };
  "config-clone": { request: ConfigCloneInput; response: ConfigCloneOutput };
  "config-compare": { request: ConfigCompareInput; response: ConfigCompareOutput };
  "config-delete": { request: ConfigDeleteInput; response: ConfigDeleteOutput };
  "config-diff": { request: ConfigDiffInput; response: ConfigDiffOutput };
  "config-discard": { request: ConfigDiscardInput; response: ConfigDiscardOutput };
  "config-draft": { request: ConfigDraftInput; response: ConfigDraftOutput };
  "config-draft-deletion": { request: ConfigDraftDeletionInput; response: ConfigDraftDeletionOutput };
  "config-drafts": { request: ConfigDraftsInput; response: ConfigDraftsOutput };
  "config-effective": { request: ConfigEffectiveInput; response: ConfigEffectiveOutput };
  "config-effective-get": { request: ConfigEffectiveGetInput; response: ConfigEffectiveGetOutput };
  "config-export": { request: ConfigExportInput; response: ConfigExportOutput };
  "config-gray": { request: ConfigGrayInput; response: ConfigGrayOutput };
  "config-gray-drop": { request: ConfigGrayDropInput; response: ConfigGrayDropOutput };
  "config-gray-promote": { request: ConfigGrayPromoteInput; response: ConfigGrayPromoteOutput };
  "config-group-delete": { request: ConfigGroupDeleteInput; response: ConfigGroupDeleteOutput };
  "config-group-put": { request: ConfigGroupPutInput; response: ConfigGroupPutOutput };
  "config-groups": { request: ConfigGroupsInput; response: ConfigGroupsOutput };
  "config-history": { request: ConfigHistoryInput; response: ConfigHistoryOutput };
  "config-import": { request: ConfigImportInput; response: ConfigImportOutput };
  "config-item": { request: ConfigItemInput; response: ConfigItemOutput };
  "config-items": { request: ConfigItemsInput; response: ConfigItemsOutput };
  "config-listeners": { request: ConfigListenersInput; response: ConfigListenersOutput };
  "config-overview": { request: ConfigOverviewInput; response: ConfigOverviewOutput };
  "config-publish": { request: ConfigPublishInput; response: ConfigPublishOutput };
  "config-publish-drafts": { request: ConfigPublishDraftsInput; response: ConfigPublishDraftsOutput };
  "config-rollback": { request: ConfigRollbackInput; response: ConfigRollbackOutput };
  "config-scope-delete": { request: ConfigScopeDeleteInput; response: ConfigScopeDeleteOutput };
  "config-scope-put": { request: ConfigScopePutInput; response: ConfigScopePutOutput };
  "config-scopes": { request: ConfigScopesInput; response: ConfigScopesOutput };
  "config-settings": { request: ConfigSettingsInput; response: ConfigSettingsOutput };
  "config-unschedule": { request: ConfigUnscheduleInput; response: ConfigUnscheduleOutput };
  "config-validate": { request: ConfigValidateInput; response: ConfigValidateOutput };
  "docs": { request: DocsInput; response: DocsOutput };
  "docs-file": { request: DocsFileInput; response: DocsFileOutput };
  "healthz": { request: HealthzInput; response: HealthzOutput };
  "hosts-command-cancel": { request: HostsCommandCancelInput; response: HostsCommandCancelOutput };
  "hosts-command-follow": { request: HostsCommandFollowInput; response: HostsCommandFollowOutput };
  "hosts-command-get": { request: HostsCommandGetInput; response: HostsCommandGetOutput };
  "hosts-command-list": { request: HostsCommandListInput; response: HostsCommandListOutput };
  "hosts-command-retry": { request: HostsCommandRetryInput; response: HostsCommandRetryOutput };
  "hosts-dispatch": { request: HostsDispatchInput; response: HostsDispatchOutput };
  "hosts-host-get": { request: HostsHostGetInput; response: HostsHostGetOutput };
  "hosts-host-list": { request: HostsHostListInput; response: HostsHostListOutput };
  "hosts-host-maintenance": { request: HostsHostMaintenanceInput; response: HostsHostMaintenanceOutput };
  "hosts-host-metrics": { request: HostsHostMetricsInput; response: HostsHostMetricsOutput };
  "hosts-host-remove": { request: HostsHostRemoveInput; response: HostsHostRemoveOutput };
  "hosts-host-update": { request: HostsHostUpdateInput; response: HostsHostUpdateOutput };
  "hosts-invite-create": { request: HostsInviteCreateInput; response: HostsInviteCreateOutput };
  "hosts-invite-delete": { request: HostsInviteDeleteInput; response: HostsInviteDeleteOutput };
  "hosts-invite-list": { request: HostsInviteListInput; response: HostsInviteListOutput };
  "hosts-output": { request: HostsOutputInput; response: HostsOutputOutput };
  "hosts-result-list": { request: HostsResultListInput; response: HostsResultListOutput };
  "hosts-uplink-attach": { request: HostsUplinkAttachInput; response: HostsUplinkAttachOutput };
  "hosts-uplink-detach": { request: HostsUplinkDetachInput; response: HostsUplinkDetachOutput };
  "hosts-uplink-get": { request: HostsUplinkGetInput; response: HostsUplinkGetOutput };
  "logs-find": { request: LogsFindInput; response: LogsFindOutput };
  "logs-otlp": { request: LogsOtlpInput; response: LogsOtlpOutput };
  "metrics": { request: MetricsInput; response: MetricsOutput };
  "migration-begin": { request: MigrationBeginInput; response: MigrationBeginOutput };
  "migration-delete": { request: MigrationDeleteInput; response: MigrationDeleteOutput };
  "migration-list": { request: MigrationListInput; response: MigrationListOutput };
  "migration-objects": { request: MigrationObjectsInput; response: MigrationObjectsOutput };
  "migration-update": { request: MigrationUpdateInput; response: MigrationUpdateOutput };
  "mq-amqp-get": { request: MqAmqpGetInput; response: MqAmqpGetOutput };
  "mq-ask": { request: MqAskInput; response: MqAskOutput };
  "mq-bind": { request: MqBindInput; response: MqBindOutput };
  "mq-binding-list": { request: MqBindingListInput; response: MqBindingListOutput };
  "mq-call": { request: MqCallInput; response: MqCallOutput };
  "mq-cancel": { request: MqCancelInput; response: MqCancelOutput };
  "mq-cancel-enqueued": { request: MqCancelEnqueuedInput; response: MqCancelEnqueuedOutput };
  "mq-consumer-list": { request: MqConsumerListInput; response: MqConsumerListOutput };
  "mq-dead-delete": { request: MqDeadDeleteInput; response: MqDeadDeleteOutput };
  "mq-dead-list": { request: MqDeadListInput; response: MqDeadListOutput };
  "mq-definitions-export": { request: MqDefinitionsExportInput; response: MqDefinitionsExportOutput };
  "mq-definitions-import": { request: MqDefinitionsImportInput; response: MqDefinitionsImportOutput };
  "mq-delayed-list": { request: MqDelayedListInput; response: MqDelayedListOutput };
  "mq-enqueue": { request: MqEnqueueInput; response: MqEnqueueOutput };
  "mq-finish": { request: MqFinishInput; response: MqFinishOutput };
  "mq-group-delete": { request: MqGroupDeleteInput; response: MqGroupDeleteOutput };
  "mq-group-set": { request: MqGroupSetInput; response: MqGroupSetOutput };
  "mq-import-compare": { request: MqImportCompareInput; response: MqImportCompareOutput };
  "mq-import-definitions": { request: MqImportDefinitionsInput; response: MqImportDefinitionsOutput };
  "mq-import-messages": { request: MqImportMessagesInput; response: MqImportMessagesOutput };
  "mq-jetstream-get": { request: MqJetstreamGetInput; response: MqJetstreamGetOutput };
  "mq-jetstream-sync": { request: MqJetstreamSyncInput; response: MqJetstreamSyncOutput };
  "mq-log-purge": { request: MqLogPurgeInput; response: MqLogPurgeOutput };
  "mq-log-read": { request: MqLogReadInput; response: MqLogReadOutput };
  "mq-mqtt-disconnect": { request: MqMqttDisconnectInput; response: MqMqttDisconnectOutput };
  "mq-mqtt-get": { request: MqMqttGetInput; response: MqMqttGetOutput };
  "mq-mqtt-import-skip": { request: MqMqttImportSkipInput; response: MqMqttImportSkipOutput };
  "mq-mqtt-retained-delete": { request: MqMqttRetainedDeleteInput; response: MqMqttRetainedDeleteOutput };
  "mq-mqtt-retained-list": { request: MqMqttRetainedListInput; response: MqMqttRetainedListOutput };
  "mq-mqtt-session-delete": { request: MqMqttSessionDeleteInput; response: MqMqttSessionDeleteOutput };
  "mq-mqtt-session-list": { request: MqMqttSessionListInput; response: MqMqttSessionListOutput };
  "mq-mqtt-subscription-delete": { request: MqMqttSubscriptionDeleteInput; response: MqMqttSubscriptionDeleteOutput };
  "mq-mqtt-subscription-list": { request: MqMqttSubscriptionListInput; response: MqMqttSubscriptionListOutput };
  "mq-nats-get": { request: MqNatsGetInput; response: MqNatsGetOutput };
  "mq-next": { request: MqNextInput; response: MqNextOutput };
  "mq-peek": { request: MqPeekInput; response: MqPeekOutput };
  "mq-policy-delete": { request: MqPolicyDeleteInput; response: MqPolicyDeleteOutput };
  "mq-policy-list": { request: MqPolicyListInput; response: MqPolicyListOutput };
  "mq-policy-set": { request: MqPolicySetInput; response: MqPolicySetOutput };
  "mq-prepare": { request: MqPrepareInput; response: MqPrepareOutput };
  "mq-prepared-list": { request: MqPreparedListInput; response: MqPreparedListOutput };
  "mq-publish": { request: MqPublishInput; response: MqPublishOutput };
  "mq-purge": { request: MqPurgeInput; response: MqPurgeOutput };
  "mq-queue-configure": { request: MqQueueConfigureInput; response: MqQueueConfigureOutput };
  "mq-queue-delete": { request: MqQueueDeleteInput; response: MqQueueDeleteOutput };
  "mq-queue-get": { request: MqQueueGetInput; response: MqQueueGetOutput };
  "mq-queue-list": { request: MqQueueListInput; response: MqQueueListOutput };
  "mq-queue-pause": { request: MqQueuePauseInput; response: MqQueuePauseOutput };
  "mq-queue-resume": { request: MqQueueResumeInput; response: MqQueueResumeOutput };
  "mq-queue-set": { request: MqQueueSetInput; response: MqQueueSetOutput };
  "mq-rates-get": { request: MqRatesGetInput; response: MqRatesGetOutput };
  "mq-redrive": { request: MqRedriveInput; response: MqRedriveOutput };
  "mq-reject": { request: MqRejectInput; response: MqRejectOutput };
  "mq-reply": { request: MqReplyInput; response: MqReplyOutput };
  "mq-restore-binding": { request: MqRestoreBindingInput; response: MqRestoreBindingOutput };
  "mq-restore-messages": { request: MqRestoreMessagesInput; response: MqRestoreMessagesOutput };
  "mq-restore-queue": { request: MqRestoreQueueInput; response: MqRestoreQueueOutput };
  "mq-retry": { request: MqRetryInput; response: MqRetryOutput };
  "mq-seek": { request: MqSeekInput; response: MqSeekOutput };
  "mq-send": { request: MqSendInput; response: MqSendOutput };
  "mq-settle": { request: MqSettleInput; response: MqSettleOutput };
  "mq-subscribe": { request: MqSubscribeInput; response: MqSubscribeOutput };
  "mq-take": { request: MqTakeInput; response: MqTakeOutput };
  "mq-topic-delete": { request: MqTopicDeleteInput; response: MqTopicDeleteOutput };
  "mq-topic-get": { request: MqTopicGetInput; response: MqTopicGetOutput };
  "mq-topic-list": { request: MqTopicListInput; response: MqTopicListOutput };
  "mq-topic-set": { request: MqTopicSetInput; response: MqTopicSetOutput };
  "mq-unbind": { request: MqUnbindInput; response: MqUnbindOutput };
  "mq-vhost-delete": { request: MqVhostDeleteInput; response: MqVhostDeleteOutput };
  "mq-vhost-get": { request: MqVhostGetInput; response: MqVhostGetOutput };
  "mq-vhost-list": { request: MqVhostListInput; response: MqVhostListOutput };
  "mq-vhost-set": { request: MqVhostSetInput; response: MqVhostSetOutput };
  "mq-webhook-delete": { request: MqWebhookDeleteInput; response: MqWebhookDeleteOutput };
  "mq-webhook-list": { request: MqWebhookListInput; response: MqWebhookListOutput };
  "mq-webhook-set": { request: MqWebhookSetInput; response: MqWebhookSetOutput };
  "naming-client-deregister": { request: NamingClientDeregisterInput; response: NamingClientDeregisterOutput };
  "naming-deregister": { request: NamingDeregisterInput; response: NamingDeregisterOutput };
  "naming-edit": { request: NamingEditInput; response: NamingEditOutput };
  "naming-heartbeat": { request: NamingHeartbeatInput; response: NamingHeartbeatOutput };
  "naming-history": { request: NamingHistoryInput; response: NamingHistoryOutput };
  "naming-list": { request: NamingListInput; response: NamingListOutput };
  "naming-query": { request: NamingQueryInput; response: NamingQueryOutput };
  "naming-query-many": { request: NamingQueryManyInput; response: NamingQueryManyOutput };
  "naming-register": { request: NamingRegisterInput; response: NamingRegisterOutput };
  "naming-report": { request: NamingReportInput; response: NamingReportOutput };
  "naming-service-delete": { request: NamingServiceDeleteInput; response: NamingServiceDeleteOutput };
  "naming-service-set": { request: NamingServiceSetInput; response: NamingServiceSetOutput };
  "naming-subscribers": { request: NamingSubscribersInput; response: NamingSubscribersOutput };
  "naming-targets": { request: NamingTargetsInput; response: NamingTargetsOutput };
  "naming-unedit": { request: NamingUneditInput; response: NamingUneditOutput };
  "numgen-create": { request: NumgenCreateInput; response: NumgenCreateOutput };
  "numgen-create-put": { request: NumgenCreatePutInput; response: NumgenCreatePutOutput };
  "numgen-decode": { request: NumgenDecodeInput; response: NumgenDecodeOutput };
  "numgen-decode-get": { request: NumgenDecodeGetInput; response: NumgenDecodeGetOutput };
  "numgen-decode-post": { request: NumgenDecodePostInput; response: NumgenDecodePostOutput };
  "numgen-delete": { request: NumgenDeleteInput; response: NumgenDeleteOutput };
  "numgen-get": { request: NumgenGetInput; response: NumgenGetOutput };
  "numgen-ids": { request: NumgenIdsInput; response: NumgenIdsOutput };
  "numgen-ids-get": { request: NumgenIdsGetInput; response: NumgenIdsGetOutput };
  "numgen-list": { request: NumgenListInput; response: NumgenListOutput };
  "numgen-set": { request: NumgenSetInput; response: NumgenSetOutput };
  "numgen-update": { request: NumgenUpdateInput; response: NumgenUpdateOutput };
  "numgen-workers": { request: NumgenWorkersInput; response: NumgenWorkersOutput };
  "openapi": { request: OpenapiInput; response: OpenapiOutput };
  "packages-delete": { request: PackagesDeleteInput; response: PackagesDeleteOutput };
  "packages-download": { request: PackagesDownloadInput; response: PackagesDownloadOutput };
  "packages-get": { request: PackagesGetInput; response: PackagesGetOutput };
  "packages-list": { request: PackagesListInput; response: PackagesListOutput };
  "packages-upload": { request: PackagesUploadInput; response: PackagesUploadOutput };
  "pipelines-apply": { request: PipelinesApplyInput; response: PipelinesApplyOutput };
  "pipelines-bad-record": { request: PipelinesBadRecordInput; response: PipelinesBadRecordOutput };
  "pipelines-check": { request: PipelinesCheckInput; response: PipelinesCheckOutput };
  "pipelines-delete": { request: PipelinesDeleteInput; response: PipelinesDeleteOutput };
  "pipelines-demand": { request: PipelinesDemandInput; response: PipelinesDemandOutput };
  "pipelines-file": { request: PipelinesFileInput; response: PipelinesFileOutput };
  "pipelines-get": { request: PipelinesGetInput; response: PipelinesGetOutput };
  "pipelines-history": { request: PipelinesHistoryInput; response: PipelinesHistoryOutput };
  "pipelines-list": { request: PipelinesListInput; response: PipelinesListOutput };
  "pipelines-preview": { request: PipelinesPreviewInput; response: PipelinesPreviewOutput };
  "pipelines-recopy": { request: PipelinesRecopyInput; response: PipelinesRecopyOutput };
  "pipelines-reset": { request: PipelinesResetInput; response: PipelinesResetOutput };
  "pipelines-restart": { request: PipelinesRestartInput; response: PipelinesRestartOutput };
  "pipelines-runtimes": { request: PipelinesRuntimesInput; response: PipelinesRuntimesOutput };
  "pipelines-schema": { request: PipelinesSchemaInput; response: PipelinesSchemaOutput };
  "pipelines-skip": { request: PipelinesSkipInput; response: PipelinesSkipOutput };
  "pipelines-start": { request: PipelinesStartInput; response: PipelinesStartOutput };
  "pipelines-stop": { request: PipelinesStopInput; response: PipelinesStopOutput };
  "pipelines-try": { request: PipelinesTryInput; response: PipelinesTryOutput };
  "pipelines-verify": { request: PipelinesVerifyInput; response: PipelinesVerifyOutput };
  "pipelines-verify-after": { request: PipelinesVerifyAfterInput; response: PipelinesVerifyAfterOutput };
  "portal": { request: PortalInput; response: PortalOutput };
  "readyz": { request: ReadyzInput; response: ReadyzOutput };
  "scheduling-alarm-delete": { request: SchedulingAlarmDeleteInput; response: SchedulingAlarmDeleteOutput };
  "scheduling-alarm-list": { request: SchedulingAlarmListInput; response: SchedulingAlarmListOutput };
  "scheduling-alarm-set": { request: SchedulingAlarmSetInput; response: SchedulingAlarmSetOutput };
  "scheduling-apply": { request: SchedulingApplyInput; response: SchedulingApplyOutput };
  "scheduling-backfill": { request: SchedulingBackfillInput; response: SchedulingBackfillOutput };
  "scheduling-calendar-delete": { request: SchedulingCalendarDeleteInput; response: SchedulingCalendarDeleteOutput };
  "scheduling-calendar-list": { request: SchedulingCalendarListInput; response: SchedulingCalendarListOutput };
  "scheduling-calendar-set": { request: SchedulingCalendarSetInput; response: SchedulingCalendarSetOutput };
  "scheduling-graph": { request: SchedulingGraphInput; response: SchedulingGraphOutput };
  "scheduling-job-delete": { request: SchedulingJobDeleteInput; response: SchedulingJobDeleteOutput };
  "scheduling-job-get": { request: SchedulingJobGetInput; response: SchedulingJobGetOutput };
  "scheduling-job-list": { request: SchedulingJobListInput; response: SchedulingJobListOutput };
  "scheduling-job-set": { request: SchedulingJobSetInput; response: SchedulingJobSetOutput };
  "scheduling-limit-delete": { request: SchedulingLimitDeleteInput; response: SchedulingLimitDeleteOutput };
  "scheduling-limit-list": { request: SchedulingLimitListInput; response: SchedulingLimitListOutput };
  "scheduling-limit-set": { request: SchedulingLimitSetInput; response: SchedulingLimitSetOutput };
  "scheduling-log": { request: SchedulingLogInput; response: SchedulingLogOutput };
  "scheduling-overview": { request: SchedulingOverviewInput; response: SchedulingOverviewOutput };
  "scheduling-pause": { request: SchedulingPauseInput; response: SchedulingPauseOutput };
  "scheduling-preview": { request: SchedulingPreviewInput; response: SchedulingPreviewOutput };
  "scheduling-rollback": { request: SchedulingRollbackInput; response: SchedulingRollbackOutput };
  "scheduling-run": { request: SchedulingRunInput; response: SchedulingRunOutput };
  "scheduling-run-complete": { request: SchedulingRunCompleteInput; response: SchedulingRunCompleteOutput };
  "scheduling-run-get": { request: SchedulingRunGetInput; response: SchedulingRunGetOutput };
  "scheduling-run-kill": { request: SchedulingRunKillInput; response: SchedulingRunKillOutput };
  "scheduling-run-list": { request: SchedulingRunListInput; response: SchedulingRunListOutput };
  "scheduling-timeline": { request: SchedulingTimelineInput; response: SchedulingTimelineOutput };
  "scheduling-version-list": { request: SchedulingVersionListInput; response: SchedulingVersionListOutput };
  "scheduling-worker-leave": { request: SchedulingWorkerLeaveInput; response: SchedulingWorkerLeaveOutput };
  "scheduling-worker-list": { request: SchedulingWorkerListInput; response: SchedulingWorkerListOutput };
  "scheduling-worker-poll": { request: SchedulingWorkerPollInput; response: SchedulingWorkerPollOutput };
  "scheduling-worker-register": { request: SchedulingWorkerRegisterInput; response: SchedulingWorkerRegisterOutput };
  "system-apply": { request: SystemApplyInput; response: SystemApplyOutput };
  "system-attention": { request: SystemAttentionInput; response: SystemAttentionOutput };
  "system-clients": { request: SystemClientsInput; response: SystemClientsOutput };
  "system-clients-redirect": { request: SystemClientsRedirectInput; response: SystemClientsRedirectOutput };
  "system-clients-refuse": { request: SystemClientsRefuseInput; response: SystemClientsRefuseOutput };
  "system-cluster": { request: SystemClusterInput; response: SystemClusterOutput };
  "system-compare-hashes": { request: SystemCompareHashesInput; response: SystemCompareHashesOutput };
  "system-disk": { request: SystemDiskInput; response: SystemDiskOutput };
  "system-export": { request: SystemExportInput; response: SystemExportOutput };
  "system-finalize": { request: SystemFinalizeInput; response: SystemFinalizeOutput };
  "system-handover": { request: SystemHandoverInput; response: SystemHandoverOutput };
  "system-history": { request: SystemHistoryInput; response: SystemHistoryOutput };
  "system-invite": { request: SystemInviteInput; response: SystemInviteOutput };
  "system-leader-transfer": { request: SystemLeaderTransferInput; response: SystemLeaderTransferOutput };
  "system-log": { request: SystemLogInput; response: SystemLogOutput };
  "system-maintenance": { request: SystemMaintenanceInput; response: SystemMaintenanceOutput };
  "system-member-promote": { request: SystemMemberPromoteInput; response: SystemMemberPromoteOutput };
  "system-member-remove": { request: SystemMemberRemoveInput; response: SystemMemberRemoveOutput };
  "system-node": { request: SystemNodeInput; response: SystemNodeOutput };
  "system-resume": { request: SystemResumeInput; response: SystemResumeOutput };
  "system-search": { request: SystemSearchInput; response: SystemSearchOutput };
  "system-security": { request: SystemSecurityInput; response: SystemSecurityOutput };
  "system-security-change": { request: SystemSecurityChangeInput; response: SystemSecurityChangeOutput };
  "system-services": { request: SystemServicesInput; response: SystemServicesOutput };
  "system-session-close": { request: SystemSessionCloseInput; response: SystemSessionCloseOutput };
  "system-session-open": { request: SystemSessionOpenInput; response: SystemSessionOpenOutput };
  "system-set-forget": { request: SystemSetForgetInput; response: SystemSetForgetOutput };
  "system-set-list": { request: SystemSetListInput; response: SystemSetListOutput };
  "system-settings": { request: SystemSettingsInput; response: SystemSettingsOutput };
  "system-task": { request: SystemTaskInput; response: SystemTaskOutput };
  "system-task-cancel": { request: SystemTaskCancelInput; response: SystemTaskCancelOutput };
  "system-tasks": { request: SystemTasksInput; response: SystemTasksOutput };
  "system-txn": { request: SystemTxnInput; response: SystemTxnOutput };
  "system-watch": { request: SystemWatchInput; response: SystemWatchOutput };
  "traces-find": { request: TracesFindInput; response: TracesFindOutput };
  "traces-get": { request: TracesGetInput; response: TracesGetOutput };
  "traces-jaeger-sampling": { request: TracesJaegerSamplingInput; response: TracesJaegerSamplingOutput };
  "traces-map": { request: TracesMapInput; response: TracesMapOutput };
  "traces-metrics": { request: TracesMetricsInput; response: TracesMetricsOutput };
  "traces-otlp": { request: TracesOtlpInput; response: TracesOtlpOutput };
  "traces-sampling-delete": { request: TracesSamplingDeleteInput; response: TracesSamplingDeleteOutput };
  "traces-sampling-list": { request: TracesSamplingListInput; response: TracesSamplingListOutput };
  "traces-sampling-set": { request: TracesSamplingSetInput; response: TracesSamplingSetOutput };
  "traces-services": { request: TracesServicesInput; response: TracesServicesOutput };
  "warehouse-compact": { request: WarehouseCompactInput; response: WarehouseCompactOutput };
  "warehouse-copy": { request: WarehouseCopyInput; response: WarehouseCopyOutput };
  "warehouse-defrag": { request: WarehouseDefragInput; response: WarehouseDefragOutput };
  "warehouse-delete": { request: WarehouseDeleteInput; response: WarehouseDeleteOutput };
  "warehouse-delete-range": { request: WarehouseDeleteRangeInput; response: WarehouseDeleteRangeOutput };
  "warehouse-diff": { request: WarehouseDiffInput; response: WarehouseDiffOutput };
  "warehouse-election-acquire": { request: WarehouseElectionAcquireInput; response: WarehouseElectionAcquireOutput };
  "warehouse-election-get": { request: WarehouseElectionGetInput; response: WarehouseElectionGetOutput };
  "warehouse-election-list": { request: WarehouseElectionListInput; response: WarehouseElectionListOutput };
  "warehouse-election-release": { request: WarehouseElectionReleaseInput; response: WarehouseElectionReleaseOutput };
  "warehouse-folder-watch": { request: WarehouseFolderWatchInput; response: WarehouseFolderWatchOutput };
  "warehouse-get": { request: WarehouseGetInput; response: WarehouseGetOutput };
  "warehouse-history": { request: WarehouseHistoryInput; response: WarehouseHistoryOutput };
  "warehouse-import": { request: WarehouseImportInput; response: WarehouseImportOutput };
  "warehouse-import-leases": { request: WarehouseImportLeasesInput; response: WarehouseImportLeasesOutput };
  "warehouse-import-status": { request: WarehouseImportStatusInput; response: WarehouseImportStatusOutput };
  "warehouse-lease-get": { request: WarehouseLeaseGetInput; response: WarehouseLeaseGetOutput };
  "warehouse-lease-grant": { request: WarehouseLeaseGrantInput; response: WarehouseLeaseGrantOutput };
  "warehouse-lease-keepalive": { request: WarehouseLeaseKeepaliveInput; response: WarehouseLeaseKeepaliveOutput };
  "warehouse-lease-list": { request: WarehouseLeaseListInput; response: WarehouseLeaseListOutput };
  "warehouse-lease-revoke": { request: WarehouseLeaseRevokeInput; response: WarehouseLeaseRevokeOutput };
  "warehouse-limit-set": { request: WarehouseLimitSetInput; response: WarehouseLimitSetOutput };
  "warehouse-lock-acquire": { request: WarehouseLockAcquireInput; response: WarehouseLockAcquireOutput };
  "warehouse-lock-get": { request: WarehouseLockGetInput; response: WarehouseLockGetOutput };
  "warehouse-lock-list": { request: WarehouseLockListInput; response: WarehouseLockListOutput };
  "warehouse-lock-release": { request: WarehouseLockReleaseInput; response: WarehouseLockReleaseOutput };
  "warehouse-put": { request: WarehousePutInput; response: WarehousePutOutput };
  "warehouse-quota-list": { request: WarehouseQuotaListInput; response: WarehouseQuotaListOutput };
  "warehouse-quota-set": { request: WarehouseQuotaSetInput; response: WarehouseQuotaSetOutput };
  "warehouse-range": { request: WarehouseRangeInput; response: WarehouseRangeOutput };
  "warehouse-rollback": { request: WarehouseRollbackInput; response: WarehouseRollbackOutput };
  "warehouse-space": { request: WarehouseSpaceInput; response: WarehouseSpaceOutput };
  "warehouse-status": { request: WarehouseStatusInput; response: WarehouseStatusOutput };
  "warehouse-tree": { request: WarehouseTreeInput; response: WarehouseTreeOutput };
  "warehouse-txn": { request: WarehouseTxnInput; response: WarehouseTxnOutput };
  "warehouse-watch": { request: WarehouseWatchInput; response: WarehouseWatchOutput };
}

export const OPERATIONS: Readonly<Record<OperationName, OperationInfo>> = {
  "alerts-list": { method: "GET", path: "/v1/alerts", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "alerts-rule-alerts": { method: "GET", path: "/v1/alerts/rules/{name}/alerts", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "alerts-rule-delete": { method: "DELETE", path: "/v1/alerts/rules/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "alerts-rule-get": { method: "GET", path: "/v1/alerts/rules/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "alerts-rule-list": { method: "GET", path: "/v1/alerts/rules", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "alerts-rule-set": { method: "PUT", path: "/v1/alerts/rules/{name}", pathParams: ["name"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "alerts-rule-test": { method: "POST", path: "/v1/alerts/rules/{name}/test", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "alerts-silence-delete": { method: "DELETE", path: "/v1/alerts/silences/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "alerts-silence-list": { method: "GET", path: "/v1/alerts/silences", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "alerts-silence-set": { method: "PUT", path: "/v1/alerts/silences/{name}", pathParams: ["name"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "apps-apply": { method: "PUT", path: "/v1/hosts/apps/{name}", pathParams: ["name"], queryParams: ["area", "new", "if_changed"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "apps-delete": { method: "DELETE", path: "/v1/hosts/apps/{name}", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "apps-get": { method: "GET", path: "/v1/hosts/apps/{name}", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "apps-list": { method: "GET", path: "/v1/hosts/apps", pathParams: [], queryParams: ["limit", "page_token", "area", "host"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "apps-logs": { method: "GET", path: "/v1/hosts/apps/{name}/logs", pathParams: ["name"], queryParams: ["area", "node", "host", "lines", "after"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "apps-promote": { method: "POST", path: "/v1/hosts/apps/{name}/promote", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "apps-releases": { method: "GET", path: "/v1/hosts/apps/{name}/releases", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "apps-restart": { method: "POST", path: "/v1/hosts/apps/{name}/restart", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "apps-rollback": { method: "POST", path: "/v1/hosts/apps/{name}/rollback", pathParams: ["name"], queryParams: ["area", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "apps-stop": { method: "POST", path: "/v1/hosts/apps/{name}/stop", pathParams: ["name"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "apps-watch": { method: "GET", path: "/v1/hosts/apps/{name}/status", pathParams: ["name"], queryParams: ["area", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "areas-create": { method: "POST", path: "/v1/warehouse/areas", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "areas-create-put": { method: "PUT", path: "/v1/warehouse/areas/{name}", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "areas-delete": { method: "DELETE", path: "/v1/warehouse/areas/{name}", pathParams: ["name"], queryParams: ["if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "areas-get": { method: "GET", path: "/v1/warehouse/areas/{name}", pathParams: ["name"], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "areas-levels": { method: "GET", path: "/v1/warehouse/areas/{name}/levels", pathParams: ["name"], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "areas-list": { method: "GET", path: "/v1/warehouse/areas", pathParams: [], queryParams: ["limit", "page_token", "parent", "stale", "revision", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "areas-update": { method: "PATCH", path: "/v1/warehouse/areas/{name}", pathParams: ["name"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "audit-export": { method: "GET", path: "/v1/audit/export", pathParams: [], queryParams: ["who", "door", "from", "kind", "name", "prefix", "action", "result", "since", "until", "revision", "request_id", "after"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "audit-list": { method: "GET", path: "/v1/audit", pathParams: [], queryParams: ["who", "door", "from", "kind", "name", "prefix", "action", "result", "since", "until", "revision", "request_id", "stale", "limit", "page_token", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "audit-verify": { method: "GET", path: "/v1/audit/verify", pathParams: [], queryParams: ["node", "head"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-access-token": { method: "POST", path: "/v1/auth/token", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "auth-account-delete": { method: "DELETE", path: "/v1/auth/services/{service}", pathParams: ["service"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-account-list": { method: "GET", path: "/v1/auth/services", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-account-register": { method: "POST", path: "/v1/auth/services/{service}/register", pathParams: ["service"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-account-set": { method: "PUT", path: "/v1/auth/services/{service}", pathParams: ["service"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-can": { method: "GET", path: "/v1/auth/can", pathParams: [], queryParams: ["user", "action", "resource", "door", "from", "client_id"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-certificate-create": { method: "POST", path: "/v1/auth/users/{user}/certificate", pathParams: ["user"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "auth-device": { method: "POST", path: "/v1/auth/device", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "auth-device-session": { method: "POST", path: "/v1/auth/device/session", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "auth-disable": { method: "POST", path: "/v1/auth/disable", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-enable": { method: "POST", path: "/v1/auth/enable", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-group-delete": { method: "DELETE", path: "/v1/auth/groups/{group}", pathParams: ["group"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-group-list": { method: "GET", path: "/v1/auth/groups", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-group-set": { method: "PUT", path: "/v1/auth/groups/{group}", pathParams: ["group"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-import": { method: "POST", path: "/v1/auth/import", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-import-digests": { method: "GET", path: "/v1/auth/import", pathParams: [], queryParams: ["origin"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-key-create": { method: "POST", path: "/v1/auth/services/{service}/keys", pathParams: ["service"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-key-delete": { method: "DELETE", path: "/v1/auth/services/{service}/keys/{key}", pathParams: ["service", "key"], queryParams: ["cascade", "keep_created"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-login": { method: "POST", path: "/v1/auth/login", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "auth-logout": { method: "POST", path: "/v1/auth/logout", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "auth-oidc": { method: "GET", path: "/v1/auth/oidc", pathParams: [], queryParams: ["return"], body: null, idempotencyKey: true, numbered: false, streams: false },
  "auth-oidc-callback": { method: "GET", path: "/v1/auth/oidc/callback", pathParams: [], queryParams: ["code", "state", "error", "error_description"], body: null, idempotencyKey: true, numbered: false, streams: false },
  "auth-password": { method: "POST", path: "/v1/auth/password", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-public-keys": { method: "GET", path: "/.well-known/jwks.json", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-role-delete": { method: "DELETE", path: "/v1/auth/roles/{role}", pathParams: ["role"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-role-list": { method: "GET", path: "/v1/auth/roles", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-role-set": { method: "PUT", path: "/v1/auth/roles/{role}", pathParams: ["role"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-rotate": { method: "POST", path: "/v1/auth/rotate", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-rules-explain": { method: "POST", path: "/v1/auth/rules/explain", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "auth-self": { method: "GET", path: "/v1/auth", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-session-end": { method: "DELETE", path: "/v1/auth/sessions/{id}", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-session-list": { method: "GET", path: "/v1/auth/sessions", pathParams: [], queryParams: ["limit", "page_token", "user"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-token-create": { method: "POST", path: "/v1/auth/tokens", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-token-delete": { method: "DELETE", path: "/v1/auth/tokens/{id}", pathParams: ["id"], queryParams: ["cascade", "keep_created"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-token-list": { method: "GET", path: "/v1/auth/tokens", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-token-revoke": { method: "POST", path: "/v1/auth/tokens/{id}/revoke", pathParams: ["id"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "auth-user-delete": { method: "DELETE", path: "/v1/auth/users/{user}", pathParams: ["user"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-user-list": { method: "GET", path: "/v1/auth/users", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "auth-user-sessions-end": { method: "DELETE", path: "/v1/auth/users/{user}/sessions", pathParams: ["user"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "auth-user-set": { method: "PUT", path: "/v1/auth/users/{user}", pathParams: ["user"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "authorities": { method: "GET", path: "/.well-known/nekoq-ca.pem", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "backup-list": { method: "GET", path: "/v1/system/backups", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "backup-save": { method: "POST", path: "/v1/system/backups", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "backup-status": { method: "GET", path: "/v1/system/backups/status", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "backup-take": { method: "GET", path: "/v1/system/backup", pathParams: [], queryParams: ["node", "stale", "no_streams", "allow_incomplete", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "backup-upload": { method: "POST", path: "/v1/system/backups/upload", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "config-clone": { method: "POST", path: "/v1/warehouse/config/clone", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-compare": { method: "GET", path: "/v1/warehouse/config/compare", pathParams: [], queryParams: ["left_area", "left_group", "right_area", "right_group", "effective", "diff", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-delete": { method: "DELETE", path: "/v1/warehouse/config/items/{area}/{group}/{key}", pathParams: ["area", "group", "key"], queryParams: ["comment", "if_revision", "force"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-diff": { method: "GET", path: "/v1/warehouse/config/items/{area}/{group}/{key}/diff", pathParams: ["area", "group", "key"], queryParams: ["from", "to", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-discard": { method: "DELETE", path: "/v1/warehouse/config/items/{area}/{group}/{key}/draft", pathParams: ["area", "group", "key"], queryParams: ["comment", "if_revision", "force"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-draft": { method: "PUT", path: "/v1/warehouse/config/items/{area}/{group}/{key}/draft", pathParams: ["area", "group", "key"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-draft-deletion": { method: "PUT", path: "/v1/warehouse/config/items/{area}/{group}/{key}/draft/deletion", pathParams: ["area", "group", "key"], queryParams: ["if_revision", "force"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-drafts": { method: "GET", path: "/v1/warehouse/config/drafts", pathParams: [], queryParams: ["limit", "page_token", "area", "group"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-effective": { method: "GET", path: "/v1/warehouse/config/effective/{group}", pathParams: ["group"], queryParams: ["area", "client", "ip", "labels", "hash", "stale", "explain", "revision", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "config-effective-get": { method: "GET", path: "/v1/warehouse/config/effective/{group}/{key}", pathParams: ["group", "key"], queryParams: ["area", "client", "ip", "labels", "hash", "stale", "explain", "revision", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "config-export": { method: "GET", path: "/v1/warehouse/config/export", pathParams: [], queryParams: ["area", "group", "with"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-gray": { method: "PUT", path: "/v1/warehouse/config/items/{area}/{group}/{key}/gray/{name}", pathParams: ["area", "group", "key", "name"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-gray-drop": { method: "DELETE", path: "/v1/warehouse/config/items/{area}/{group}/{key}/gray/{name}", pathParams: ["area", "group", "key", "name"], queryParams: ["force", "comment", "if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-gray-promote": { method: "POST", path: "/v1/warehouse/config/items/{area}/{group}/{key}/gray/{name}/promote", pathParams: ["area", "group", "key", "name"], queryParams: ["force", "comment", "if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-group-delete": { method: "DELETE", path: "/v1/warehouse/config/groups/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-group-put": { method: "PUT", path: "/v1/warehouse/config/groups/{name}", pathParams: ["name"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-groups": { method: "GET", path: "/v1/warehouse/config/groups", pathParams: [], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-history": { method: "GET", path: "/v1/warehouse/config/items/{area}/{group}/{key}/history", pathParams: ["area", "group", "key"], queryParams: ["limit", "page_token", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-import": { method: "POST", path: "/v1/warehouse/config/import", pathParams: [], queryParams: ["area", "group", "if_exists", "draft", "force", "dry_run", "comment"], body: "raw", idempotencyKey: true, numbered: true, streams: false },
  "config-item": { method: "GET", path: "/v1/warehouse/config/items/{area}/{group}/{key}", pathParams: ["area", "group", "key"], queryParams: ["which", "reveal", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-items": { method: "GET", path: "/v1/warehouse/config/items", pathParams: [], queryParams: ["limit", "page_token", "area", "group", "prefix", "has", "deleted", "latest", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-listeners": { method: "GET", path: "/v1/warehouse/config/listeners", pathParams: [], queryParams: ["limit", "page_token", "area", "group", "key", "explain"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-overview": { method: "GET", path: "/v1/warehouse/config/overview", pathParams: [], queryParams: ["limit", "page_token", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-publish": { method: "POST", path: "/v1/warehouse/config/items/{area}/{group}/{key}/publish", pathParams: ["area", "group", "key"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-publish-drafts": { method: "POST", path: "/v1/warehouse/config/publish", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-rollback": { method: "POST", path: "/v1/warehouse/config/items/{area}/{group}/{key}/rollback", pathParams: ["area", "group", "key"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-scope-delete": { method: "DELETE", path: "/v1/warehouse/config/scopes/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-scope-put": { method: "PUT", path: "/v1/warehouse/config/scopes/{name}", pathParams: ["name"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-scopes": { method: "GET", path: "/v1/warehouse/config/scopes", pathParams: [], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "config-settings": { method: "PATCH", path: "/v1/warehouse/config/items/{area}/{group}/{key}", pathParams: ["area", "group", "key"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "config-unschedule": { method: "DELETE", path: "/v1/warehouse/config/items/{area}/{group}/{key}/schedule", pathParams: ["area", "group", "key"], queryParams: ["comment", "if_revision", "force"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "config-validate": { method: "POST", path: "/v1/warehouse/config/validate", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "docs": { method: "GET", path: "/docs", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "docs-file": { method: "GET", path: "/docs/{file}", pathParams: ["file"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "healthz": { method: "GET", path: "/healthz", pathParams: [], queryParams: ["verbose"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-command-cancel": { method: "POST", path: "/v1/hosts/commands/{command}/cancel", pathParams: ["command"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "hosts-command-follow": { method: "GET", path: "/v1/hosts/commands/{command}/progress", pathParams: ["command"], queryParams: ["wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "hosts-command-get": { method: "GET", path: "/v1/hosts/commands/{command}", pathParams: ["command"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-command-list": { method: "GET", path: "/v1/hosts/commands", pathParams: [], queryParams: ["limit", "page_token", "host"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-command-retry": { method: "POST", path: "/v1/hosts/commands/{command}/retry", pathParams: ["command"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "hosts-dispatch": { method: "POST", path: "/v1/hosts/commands", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "hosts-host-get": { method: "GET", path: "/v1/hosts/hosts/{host}", pathParams: ["host"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-host-list": { method: "GET", path: "/v1/hosts/hosts", pathParams: [], queryParams: ["limit", "page_token", "area", "label"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-host-maintenance": { method: "PUT", path: "/v1/hosts/hosts/{host}/maintenance", pathParams: ["host"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "hosts-host-metrics": { method: "GET", path: "/v1/hosts/hosts/{host}/metrics", pathParams: ["host"], queryParams: ["node", "since"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-host-remove": { method: "DELETE", path: "/v1/hosts/hosts/{host}", pathParams: ["host"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "hosts-host-update": { method: "PATCH", path: "/v1/hosts/hosts/{host}", pathParams: ["host"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "hosts-invite-create": { method: "POST", path: "/v1/hosts/invites", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "hosts-invite-delete": { method: "DELETE", path: "/v1/hosts/invites/{invite}", pathParams: ["invite"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "hosts-invite-list": { method: "GET", path: "/v1/hosts/invites", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-output": { method: "GET", path: "/v1/hosts/commands/{command}/results/{host}/output", pathParams: ["command", "host"], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-result-list": { method: "GET", path: "/v1/hosts/commands/{command}/results", pathParams: ["command"], queryParams: ["limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "hosts-uplink-attach": { method: "POST", path: "/v1/hosts/uplink", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "hosts-uplink-detach": { method: "DELETE", path: "/v1/hosts/uplink", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "hosts-uplink-get": { method: "GET", path: "/v1/hosts/uplink", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "logs-find": { method: "GET", path: "/v1/logs", pathParams: [], queryParams: ["service", "host", "level", "q", "trace_id", "limit", "since", "from", "to", "after", "wait", "attributes"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "logs-otlp": { method: "POST", path: "/v1/logs", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "metrics": { method: "GET", path: "/metrics", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "migration-begin": { method: "PUT", path: "/v1/system/migrations/{system}", pathParams: ["system"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "migration-delete": { method: "DELETE", path: "/v1/system/migrations/{system}", pathParams: ["system"], queryParams: ["token"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "migration-list": { method: "GET", path: "/v1/system/migrations", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "migration-objects": { method: "GET", path: "/v1/system/migrations/{system}/objects", pathParams: ["system"], queryParams: ["limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "migration-update": { method: "POST", path: "/v1/system/migrations", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-amqp-get": { method: "GET", path: "/v1/mq/amqp", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-ask": { method: "POST", path: "/v1/mq/queues/{queue}/ask", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-bind": { method: "POST", path: "/v1/mq/bindings", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-binding-list": { method: "GET", path: "/v1/mq/bindings", pathParams: [], queryParams: ["topic", "queue", "stale", "vhost", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-call": { method: "POST", path: "/v1/mq/topics/{topic}/call", pathParams: ["topic"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-cancel": { method: "DELETE", path: "/v1/mq/topics/{topic}/delayed/{id}", pathParams: ["topic", "id"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-cancel-enqueued": { method: "DELETE", path: "/v1/mq/queues/{queue}/delayed/{id}", pathParams: ["queue", "id"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-consumer-list": { method: "GET", path: "/v1/mq/queues/{queue}/consumers", pathParams: ["queue"], queryParams: ["node", "all"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-dead-delete": { method: "POST", path: "/v1/mq/queues/{queue}/dead/delete", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-dead-list": { method: "GET", path: "/v1/mq/queues/{queue}/dead", pathParams: ["queue"], queryParams: ["limit", "page_token", "group", "q", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-definitions-export": { method: "GET", path: "/v1/mq/definitions", pathParams: [], queryParams: ["vhost"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-definitions-import": { method: "POST", path: "/v1/mq/definitions", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-delayed-list": { method: "GET", path: "/v1/mq/delayed", pathParams: [], queryParams: ["limit", "page_token", "topic", "stale", "vhost", "queue", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-enqueue": { method: "POST", path: "/v1/mq/queues/{queue}/messages", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-finish": { method: "POST", path: "/v1/mq/topics/{topic}/prepared/{outcome}", pathParams: ["topic", "outcome"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-group-delete": { method: "DELETE", path: "/v1/mq/queues/{queue}/groups/{group}", pathParams: ["queue", "group"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-group-set": { method: "PUT", path: "/v1/mq/queues/{queue}/groups/{group}", pathParams: ["queue", "group"], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-import-compare": { method: "POST", path: "/v1/mq/import/compare", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "mq-import-definitions": { method: "POST", path: "/v1/mq/import/definitions", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-import-messages": { method: "POST", path: "/v1/mq/import/messages", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-jetstream-get": { method: "GET", path: "/v1/mq/jetstream", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-jetstream-sync": { method: "POST", path: "/v1/mq/jetstream/sync", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-log-purge": { method: "POST", path: "/v1/mq/topics/{topic}/purge", pathParams: ["topic"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "mq-log-read": { method: "GET", path: "/v1/mq/topics/{topic}/log", pathParams: ["topic"], queryParams: ["from", "since", "key", "max", "wait"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-mqtt-disconnect": { method: "POST", path: "/v1/mq/mqtt/disconnect", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-mqtt-get": { method: "GET", path: "/v1/mq/mqtt", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-mqtt-import-skip": { method: "POST", path: "/v1/mq/mqtt/import/skip", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-mqtt-retained-delete": { method: "DELETE", path: "/v1/mq/mqtt/retained", pathParams: [], queryParams: ["topic", "filter"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-mqtt-retained-list": { method: "GET", path: "/v1/mq/mqtt/retained", pathParams: [], queryParams: ["filter", "search", "limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-mqtt-session-delete": { method: "DELETE", path: "/v1/mq/mqtt/sessions", pathParams: [], queryParams: ["client_id"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-mqtt-session-list": { method: "GET", path: "/v1/mq/mqtt/sessions", pathParams: [], queryParams: ["client_id", "search", "state", "limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-mqtt-subscription-delete": { method: "DELETE", path: "/v1/mq/mqtt/subscriptions", pathParams: [], queryParams: ["client_id", "filter"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-mqtt-subscription-list": { method: "GET", path: "/v1/mq/mqtt/subscriptions", pathParams: [], queryParams: ["client_id", "search", "limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-nats-get": { method: "GET", path: "/v1/mq/nats", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-next": { method: "POST", path: "/v1/mq/queues/{queue}/next", pathParams: ["queue"], queryParams: ["group", "wait", "ack_wait", "member"], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-peek": { method: "GET", path: "/v1/mq/queues/{queue}/messages", pathParams: ["queue"], queryParams: ["limit", "page_token", "group", "q", "held", "stale", "state", "id", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-policy-delete": { method: "DELETE", path: "/v1/mq/policies/{name}", pathParams: ["name"], queryParams: ["vhost", "operator", "if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-policy-list": { method: "GET", path: "/v1/mq/policies", pathParams: [], queryParams: ["vhost"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-policy-set": { method: "PUT", path: "/v1/mq/policies/{name}", pathParams: ["name"], queryParams: ["vhost", "operator", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-prepare": { method: "POST", path: "/v1/mq/topics/{topic}/prepared", pathParams: ["topic"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-prepared-list": { method: "GET", path: "/v1/mq/topics/{topic}/prepared", pathParams: ["topic"], queryParams: ["producer", "asked", "page_token", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "mq-publish": { method: "POST", path: "/v1/mq/topics/{topic}/messages", pathParams: ["topic"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-purge": { method: "POST", path: "/v1/mq/queues/{queue}/purge", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-queue-configure": { method: "PUT", path: "/v1/mq/queues/{queue}/settings", pathParams: ["queue"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-queue-delete": { method: "DELETE", path: "/v1/mq/queues/{queue}", pathParams: ["queue"], queryParams: ["if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-queue-get": { method: "GET", path: "/v1/mq/queues/{queue}", pathParams: ["queue"], queryParams: ["stale", "activity", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-queue-list": { method: "GET", path: "/v1/mq/queues", pathParams: [], queryParams: ["limit", "page_token", "prefix", "stale", "activity", "vhost", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-queue-pause": { method: "POST", path: "/v1/mq/queues/{queue}/pause", pathParams: ["queue"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-queue-resume": { method: "POST", path: "/v1/mq/queues/{queue}/resume", pathParams: ["queue"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-queue-set": { method: "PUT", path: "/v1/mq/queues/{queue}", pathParams: ["queue"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-rates-get": { method: "GET", path: "/v1/mq/queues/{queue}/rates", pathParams: ["queue"], queryParams: ["group"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-redrive": { method: "POST", path: "/v1/mq/queues/{queue}/dead/redrive", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-reject": { method: "POST", path: "/v1/mq/queues/{queue}/messages/reject", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-reply": { method: "POST", path: "/v1/mq/replies", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-restore-binding": { method: "POST", path: "/v1/mq/restore/binding", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-restore-messages": { method: "POST", path: "/v1/mq/restore/messages", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-restore-queue": { method: "POST", path: "/v1/mq/restore/queue", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-retry": { method: "POST", path: "/v1/mq/queues/{queue}/messages/retry", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-seek": { method: "POST", path: "/v1/mq/queues/{queue}/seek", pathParams: ["queue"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-send": { method: "POST", path: "/v1/mq/topics/{topic}/publish", pathParams: ["topic"], queryParams: ["key", "id", "priority", "ttl", "reply_to", "producer", "delay", "at"], body: "raw", idempotencyKey: true, numbered: true, streams: false },
  "mq-settle": { method: "POST", path: "/v1/mq/queues/{queue}/receipts/{action}", pathParams: ["queue", "action"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-subscribe": { method: "GET", path: "/v1/mq/queues/{queue}/subscription", pathParams: ["queue"], queryParams: ["group", "prefetch", "ack_wait", "member", "auto_ack", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "mq-take": { method: "POST", path: "/v1/mq/queues/{queue}/take", pathParams: ["queue"], queryParams: ["wait"], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "mq-topic-delete": { method: "DELETE", path: "/v1/mq/topics/{topic}", pathParams: ["topic"], queryParams: ["if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-topic-get": { method: "GET", path: "/v1/mq/topics/{topic}", pathParams: ["topic"], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-topic-list": { method: "GET", path: "/v1/mq/topics", pathParams: [], queryParams: ["limit", "page_token", "prefix", "stale", "vhost", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-topic-set": { method: "PUT", path: "/v1/mq/topics/{topic}", pathParams: ["topic"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-unbind": { method: "DELETE", path: "/v1/mq/bindings", pathParams: [], queryParams: ["topic", "queue", "key", "match", "revision", "updated", "actor", "id", "destination"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-vhost-delete": { method: "DELETE", path: "/v1/mq/vhosts/{vhost}", pathParams: ["vhost"], queryParams: ["if_revision"], body: null, idempotencyKey: true, numbered: false, streams: false },
  "mq-vhost-get": { method: "GET", path: "/v1/mq/vhosts/{vhost}", pathParams: ["vhost"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-vhost-list": { method: "GET", path: "/v1/mq/vhosts", pathParams: [], queryParams: ["limit", "page_token", "stale", "usage", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-vhost-set": { method: "PUT", path: "/v1/mq/vhosts/{vhost}", pathParams: ["vhost"], queryParams: ["if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "mq-webhook-delete": { method: "DELETE", path: "/v1/mq/queues/{queue}/webhook", pathParams: ["queue"], queryParams: ["group"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "mq-webhook-list": { method: "GET", path: "/v1/mq/webhooks", pathParams: [], queryParams: ["queue", "vhost"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "mq-webhook-set": { method: "PUT", path: "/v1/mq/queues/{queue}/webhook", pathParams: ["queue"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "naming-client-deregister": { method: "DELETE", path: "/v1/naming/clients/{client}", pathParams: ["client"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "naming-deregister": { method: "DELETE", path: "/v1/naming/services/{service}/instances/{id}", pathParams: ["service", "id"], queryParams: ["area", "client"], body: null, idempotencyKey: true, numbered: false, streams: false },
  "naming-edit": { method: "PUT", path: "/v1/naming/services/{service}/instances/{id}/edit", pathParams: ["service", "id"], queryParams: ["area", "new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "naming-heartbeat": { method: "POST", path: "/v1/naming/clients/{client}/heartbeat", pathParams: ["client"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "naming-history": { method: "GET", path: "/v1/naming/services/{service}/history", pathParams: ["service"], queryParams: ["area", "id"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "naming-list": { method: "GET", path: "/v1/naming/services", pathParams: [], queryParams: ["limit", "page_token", "area", "prefix", "search", "tag", "index", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "naming-query": { method: "GET", path: "/v1/naming/services/{service}/instances", pathParams: ["service"], queryParams: ["area", "exact", "healthy", "tag", "any_tag", "no_tag", "versions", "zone", "zone_only", "where", "disabled", "subscriber", "index", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "naming-query-many": { method: "POST", path: "/v1/naming/query", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "naming-register": { method: "POST", path: "/v1/naming/instances", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "naming-report": { method: "POST", path: "/v1/naming/services/{service}/instances/{id}/report", pathParams: ["service", "id"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "naming-service-delete": { method: "DELETE", path: "/v1/naming/services/{service}", pathParams: ["service"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "naming-service-set": { method: "PUT", path: "/v1/naming/services/{service}", pathParams: ["service"], queryParams: ["area", "new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "naming-subscribers": { method: "GET", path: "/v1/naming/subscribers", pathParams: [], queryParams: ["limit", "page_token", "service", "subscriber"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "naming-targets": { method: "GET", path: "/v1/naming/prometheus", pathParams: [], queryParams: ["service", "area", "tag", "port"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "naming-unedit": { method: "DELETE", path: "/v1/naming/services/{service}/instances/{id}/edit", pathParams: ["service", "id"], queryParams: ["area", "if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "numgen-create": { method: "POST", path: "/v1/numgen/generators", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "numgen-create-put": { method: "PUT", path: "/v1/numgen/generators/{name}", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "numgen-decode": { method: "POST", path: "/v1/numgen/decode", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "numgen-decode-get": { method: "GET", path: "/v1/numgen/generators/{name}/decode/{id}", pathParams: ["name", "id"], queryParams: ["kind"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "numgen-decode-post": { method: "POST", path: "/v1/numgen/generators/{name}/decode", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "numgen-delete": { method: "DELETE", path: "/v1/numgen/generators/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "numgen-get": { method: "GET", path: "/v1/numgen/generators/{name}", pathParams: ["name"], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "numgen-ids": { method: "POST", path: "/v1/numgen/generators/{name}/ids", pathParams: ["name"], queryParams: ["count"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "numgen-ids-get": { method: "GET", path: "/v1/numgen/{name}/{n}", pathParams: ["name", "n"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "numgen-list": { method: "GET", path: "/v1/numgen/generators", pathParams: [], queryParams: ["limit", "page_token", "prefix", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "numgen-set": { method: "PUT", path: "/v1/numgen/generators/{name}/counter", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "numgen-update": { method: "PATCH", path: "/v1/numgen/generators/{name}", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "numgen-workers": { method: "GET", path: "/v1/numgen/workers", pathParams: [], queryParams: ["limit", "page_token", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "openapi": { method: "GET", path: "/openapi.json", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "packages-delete": { method: "DELETE", path: "/v1/hosts/apps/{name}/packages/{hash}", pathParams: ["name", "hash"], queryParams: ["area"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "packages-download": { method: "GET", path: "/v1/hosts/apps/{name}/packages/{hash}/content", pathParams: ["name", "hash"], queryParams: ["area", "offset", "verify"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "packages-get": { method: "GET", path: "/v1/hosts/apps/{name}/packages/{hash}", pathParams: ["name", "hash"], queryParams: ["area"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "packages-list": { method: "GET", path: "/v1/hosts/apps/{name}/packages", pathParams: ["name"], queryParams: ["area", "limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "packages-upload": { method: "PUT", path: "/v1/hosts/apps/{name}/packages/{hash}", pathParams: ["name", "hash"], queryParams: ["area", "size", "offset", "node"], body: "raw", idempotencyKey: false, numbered: false, streams: false },
  "pipelines-apply": { method: "PUT", path: "/v1/pipelines/{name}", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "pipelines-bad-record": { method: "GET", path: "/v1/pipelines/{name}/bad-record", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-check": { method: "POST", path: "/v1/pipelines/{name}/check", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "pipelines-delete": { method: "DELETE", path: "/v1/pipelines/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "pipelines-demand": { method: "GET", path: "/v1/pipelines/demand", pathParams: [], queryParams: ["label"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-file": { method: "GET", path: "/v1/pipelines/{name}/file", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-get": { method: "GET", path: "/v1/pipelines/{name}", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-history": { method: "GET", path: "/v1/pipelines/{name}/history", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-list": { method: "GET", path: "/v1/pipelines", pathParams: [], queryParams: ["limit", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-preview": { method: "POST", path: "/v1/pipelines/{name}/preview", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "pipelines-recopy": { method: "POST", path: "/v1/pipelines/{name}/recopy", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "pipelines-reset": { method: "POST", path: "/v1/pipelines/{name}/reset", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "pipelines-restart": { method: "POST", path: "/v1/pipelines/{name}/restart", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "pipelines-runtimes": { method: "GET", path: "/v1/pipelines/runtimes", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "pipelines-schema": { method: "POST", path: "/v1/pipelines/{name}/schema", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "pipelines-skip": { method: "POST", path: "/v1/pipelines/{name}/skip", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "pipelines-start": { method: "POST", path: "/v1/pipelines/{name}/start", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "pipelines-stop": { method: "POST", path: "/v1/pipelines/{name}/stop", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "pipelines-try": { method: "POST", path: "/v1/pipelines/try", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "pipelines-verify": { method: "POST", path: "/v1/pipelines/{name}/verify", pathParams: ["name"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "pipelines-verify-after": { method: "POST", path: "/v1/pipelines/{name}/verify-after", pathParams: ["name"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "portal": { method: "GET", path: "/portal/{path}", pathParams: ["path"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "readyz": { method: "GET", path: "/readyz", pathParams: [], queryParams: ["verbose", "service"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-alarm-delete": { method: "DELETE", path: "/v1/scheduling/alarms/{alarm}", pathParams: ["alarm"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-alarm-list": { method: "GET", path: "/v1/scheduling/alarms", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-alarm-set": { method: "PUT", path: "/v1/scheduling/alarms/{alarm}", pathParams: ["alarm"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-apply": { method: "POST", path: "/v1/scheduling/apply", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-backfill": { method: "POST", path: "/v1/scheduling/jobs/{job}/backfill", pathParams: ["job"], queryParams: ["area"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-calendar-delete": { method: "DELETE", path: "/v1/scheduling/calendars/{calendar}", pathParams: ["calendar"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-calendar-list": { method: "GET", path: "/v1/scheduling/calendars", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-calendar-set": { method: "PUT", path: "/v1/scheduling/calendars/{calendar}", pathParams: ["calendar"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-graph": { method: "GET", path: "/v1/scheduling/graph", pathParams: [], queryParams: ["area", "labels", "prefix", "job", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-job-delete": { method: "DELETE", path: "/v1/scheduling/jobs/{job}", pathParams: ["job"], queryParams: ["area", "if_revision"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-job-get": { method: "GET", path: "/v1/scheduling/jobs/{job}", pathParams: ["job"], queryParams: ["area", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-job-list": { method: "GET", path: "/v1/scheduling/jobs", pathParams: [], queryParams: ["limit", "page_token", "area", "labels", "prefix", "only", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-job-set": { method: "PUT", path: "/v1/scheduling/jobs/{job}", pathParams: ["job"], queryParams: ["area", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-limit-delete": { method: "DELETE", path: "/v1/scheduling/limits/{limit}", pathParams: ["limit"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-limit-list": { method: "GET", path: "/v1/scheduling/limits", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-limit-set": { method: "PUT", path: "/v1/scheduling/limits/{limit}", pathParams: ["limit"], queryParams: ["new", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-log": { method: "GET", path: "/v1/scheduling/runs/{run}/log", pathParams: ["run"], queryParams: ["after", "tail", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "scheduling-overview": { method: "GET", path: "/v1/scheduling", pathParams: [], queryParams: ["area", "labels", "prefix"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-pause": { method: "POST", path: "/v1/scheduling/pause", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-preview": { method: "POST", path: "/v1/scheduling/preview", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "scheduling-rollback": { method: "POST", path: "/v1/scheduling/jobs/{job}/rollback", pathParams: ["job"], queryParams: ["area", "if_revision"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-run": { method: "POST", path: "/v1/scheduling/jobs/{job}/run", pathParams: ["job"], queryParams: ["area"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-run-complete": { method: "POST", path: "/v1/scheduling/runs/{run}/complete", pathParams: ["run"], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "scheduling-run-get": { method: "GET", path: "/v1/scheduling/runs/{run}", pathParams: ["run"], queryParams: ["stale", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-run-kill": { method: "POST", path: "/v1/scheduling/runs/{run}/kill", pathParams: ["run"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-run-list": { method: "GET", path: "/v1/scheduling/runs", pathParams: [], queryParams: ["limit", "page_token", "area", "labels", "prefix", "job", "states", "since", "until", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-timeline": { method: "GET", path: "/v1/scheduling/timeline", pathParams: [], queryParams: ["limit", "page_token", "area", "labels", "prefix", "since", "until", "failed", "most"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-version-list": { method: "GET", path: "/v1/scheduling/jobs/{job}/versions", pathParams: ["job"], queryParams: ["limit", "page_token", "area"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-worker-leave": { method: "DELETE", path: "/v1/scheduling/workers/{worker}", pathParams: ["worker"], queryParams: ["trace_context"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "scheduling-worker-list": { method: "GET", path: "/v1/scheduling/workers", pathParams: [], queryParams: ["limit", "page_token", "area", "queue", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "scheduling-worker-poll": { method: "POST", path: "/v1/scheduling/workers/{worker}/poll", pathParams: ["worker"], queryParams: ["wait"], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "scheduling-worker-register": { method: "POST", path: "/v1/scheduling/workers", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "system-apply": { method: "POST", path: "/v1/apply", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-attention": { method: "GET", path: "/v1/system/attention", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-clients": { method: "GET", path: "/v1/system/clients", pathParams: [], queryParams: ["node", "all"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-clients-redirect": { method: "POST", path: "/v1/system/clients/redirect", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-clients-refuse": { method: "POST", path: "/v1/system/clients/refuse", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-cluster": { method: "GET", path: "/v1/system/cluster", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-compare-hashes": { method: "POST", path: "/v1/system/cluster/hashes", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-disk": { method: "GET", path: "/v1/system/disk", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-export": { method: "GET", path: "/v1/export", pathParams: [], queryParams: ["lists"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-finalize": { method: "POST", path: "/v1/system/cluster/finalize", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-handover": { method: "POST", path: "/v1/system/cluster/handover", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-history": { method: "GET", path: "/v1/system/history", pathParams: [], queryParams: ["node", "series", "cluster", "since", "step"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-invite": { method: "POST", path: "/v1/system/cluster/invitations", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-leader-transfer": { method: "POST", path: "/v1/system/cluster/leader", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-log": { method: "GET", path: "/v1/system/log", pathParams: [], queryParams: ["node", "level", "q", "after", "limit", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "system-maintenance": { method: "PUT", path: "/v1/system/cluster/members/{id}/maintenance", pathParams: ["id"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-member-promote": { method: "POST", path: "/v1/system/cluster/members/{id}/promote", pathParams: ["id"], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-member-remove": { method: "DELETE", path: "/v1/system/cluster/members/{id}", pathParams: ["id"], queryParams: ["force"], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-node": { method: "GET", path: "/v1/system/node", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-resume": { method: "POST", path: "/v1/system/cluster/resume", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-search": { method: "GET", path: "/v1/search", pathParams: [], queryParams: ["q", "kinds", "names", "limit", "all", "page_token"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-security": { method: "GET", path: "/v1/system/cluster/security", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-security-change": { method: "POST", path: "/v1/system/cluster/security", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "system-services": { method: "GET", path: "/v1/system/services", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-session-close": { method: "DELETE", path: "/v1/system/sessions/{id}", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-session-open": { method: "POST", path: "/v1/system/sessions", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-set-forget": { method: "DELETE", path: "/v1/sets", pathParams: [], queryParams: ["set"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "system-set-list": { method: "GET", path: "/v1/sets", pathParams: [], queryParams: ["set", "list", "name"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-settings": { method: "GET", path: "/v1/system/settings", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-task": { method: "GET", path: "/v1/system/tasks/{id}", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-task-cancel": { method: "DELETE", path: "/v1/system/tasks/{id}", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "system-tasks": { method: "GET", path: "/v1/system/tasks", pathParams: [], queryParams: ["node"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "system-txn": { method: "POST", path: "/v1/txn", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "system-watch": { method: "GET", path: "/v1/watch", pathParams: [], queryParams: ["of", "revision", "wait"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "traces-find": { method: "GET", path: "/v1/traces", pathParams: [], queryParams: ["service", "operation", "failed", "min_duration", "order", "limit", "since", "from", "to", "attributes", "max_duration", "succeeded"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-get": { method: "GET", path: "/v1/traces/{trace_id}", pathParams: ["trace_id"], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-jaeger-sampling": { method: "GET", path: "/sampling", pathParams: [], queryParams: ["service"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-map": { method: "GET", path: "/v1/traces/map", pathParams: [], queryParams: ["since", "from", "to"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-metrics": { method: "GET", path: "/v1/traces/metrics", pathParams: [], queryParams: ["service", "operation", "step", "since", "from", "to"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-otlp": { method: "POST", path: "/v1/traces", pathParams: [], queryParams: [], body: "json", idempotencyKey: false, numbered: false, streams: false },
  "traces-sampling-delete": { method: "DELETE", path: "/v1/traces/sampling", pathParams: [], queryParams: ["service"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "traces-sampling-list": { method: "GET", path: "/v1/traces/sampling", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "traces-sampling-set": { method: "PUT", path: "/v1/traces/sampling", pathParams: [], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "traces-services": { method: "GET", path: "/v1/traces/services", pathParams: [], queryParams: ["since", "from", "to"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-compact": { method: "POST", path: "/v1/warehouse/compact", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-copy": { method: "POST", path: "/v1/warehouse/copy", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-defrag": { method: "POST", path: "/v1/warehouse/defrag", pathParams: [], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "warehouse-delete": { method: "DELETE", path: "/v1/warehouse/kv/{key}", pathParams: ["key"], queryParams: ["if_revision", "if_lock", "if_election", "token"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "warehouse-delete-range": { method: "DELETE", path: "/v1/warehouse/kv", pathParams: [], queryParams: ["prefix", "start", "end", "all", "dry_run", "if_lock", "if_election", "token"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "warehouse-diff": { method: "GET", path: "/v1/warehouse/diff", pathParams: [], queryParams: ["key", "prefix", "start", "end", "all", "from", "to", "limit"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-election-acquire": { method: "PUT", path: "/v1/warehouse/elections/{name}", pathParams: ["name"], queryParams: ["wait"], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "warehouse-election-get": { method: "GET", path: "/v1/warehouse/elections/{name}", pathParams: ["name"], queryParams: ["stale", "token", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "warehouse-election-list": { method: "GET", path: "/v1/warehouse/elections", pathParams: [], queryParams: ["stale", "limit", "page_token", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-election-release": { method: "DELETE", path: "/v1/warehouse/elections/{name}", pathParams: ["name"], queryParams: ["lease", "token", "revoke"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "warehouse-folder-watch": { method: "GET", path: "/v1/warehouse/folders/{path}", pathParams: ["path"], queryParams: ["revision", "wait"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-get": { method: "GET", path: "/v1/warehouse/kv/{key}", pathParams: ["key"], queryParams: ["raw", "revision", "stale", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-history": { method: "GET", path: "/v1/warehouse/history/{key}", pathParams: ["key"], queryParams: ["stale", "before", "limit", "values", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-import": { method: "POST", path: "/v1/warehouse/import", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "warehouse-import-leases": { method: "GET", path: "/v1/warehouse/import/leases", pathParams: [], queryParams: ["from"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-import-status": { method: "GET", path: "/v1/warehouse/import", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-lease-get": { method: "GET", path: "/v1/warehouse/leases/{id}", pathParams: ["id"], queryParams: ["keys"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-lease-grant": { method: "POST", path: "/v1/warehouse/leases", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-lease-keepalive": { method: "POST", path: "/v1/warehouse/leases/{id}/keepalive", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: true, numbered: false, streams: false },
  "warehouse-lease-list": { method: "GET", path: "/v1/warehouse/leases", pathParams: [], queryParams: ["detail", "stale", "limit", "page_token", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-lease-revoke": { method: "DELETE", path: "/v1/warehouse/leases/{id}", pathParams: ["id"], queryParams: [], body: null, idempotencyKey: true, numbered: true, streams: false },
  "warehouse-limit-set": { method: "PUT", path: "/v1/warehouse/space", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-lock-acquire": { method: "PUT", path: "/v1/warehouse/locks/{name}", pathParams: ["name"], queryParams: ["wait"], body: "json", idempotencyKey: true, numbered: false, streams: false },
  "warehouse-lock-get": { method: "GET", path: "/v1/warehouse/locks/{name}", pathParams: ["name"], queryParams: ["stale", "token", "wait", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: true },
  "warehouse-lock-list": { method: "GET", path: "/v1/warehouse/locks", pathParams: [], queryParams: ["stale", "limit", "page_token", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-lock-release": { method: "DELETE", path: "/v1/warehouse/locks/{name}", pathParams: ["name"], queryParams: ["lease", "token", "revoke"], body: null, idempotencyKey: true, numbered: true, streams: false },
  "warehouse-put": { method: "PUT", path: "/v1/warehouse/kv/{key}", pathParams: ["key"], queryParams: ["if_revision", "ttl", "lease", "if_lock", "if_election", "token"], body: "raw", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-quota-list": { method: "GET", path: "/v1/warehouse/quotas", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-quota-set": { method: "PUT", path: "/v1/warehouse/quotas", pathParams: [], queryParams: ["new"], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-range": { method: "GET", path: "/v1/warehouse/kv", pathParams: [], queryParams: ["prefix", "start", "end", "revision", "stale", "keys_only", "brief", "count", "limit", "page_token", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-rollback": { method: "POST", path: "/v1/warehouse/rollback", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-space": { method: "GET", path: "/v1/warehouse/space", pathParams: [], queryParams: [], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-status": { method: "GET", path: "/v1/warehouse/status", pathParams: [], queryParams: ["stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-tree": { method: "GET", path: "/v1/warehouse/tree", pathParams: [], queryParams: ["prefix", "delimiter", "after", "limit", "stale", "consistency"], body: null, idempotencyKey: false, numbered: false, streams: false },
  "warehouse-txn": { method: "POST", path: "/v1/warehouse/txn", pathParams: [], queryParams: [], body: "json", idempotencyKey: true, numbered: true, streams: false },
  "warehouse-watch": { method: "GET", path: "/v1/warehouse/watch", pathParams: [], queryParams: ["prefix", "start", "end", "key", "revision", "wait", "prev", "values"], body: null, idempotencyKey: false, numbered: false, streams: false },
};

/**
 * The fields of each operation's input, and of the types that inputs contain. A field names its
 * type, or that of its elements. "*" precedes the type of a map's values, and "" is any other value.
 */
export const FIELDS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "alerts-list": {  },
  "alerts-rule-alerts": { "name": "" },
  "alerts-rule-delete": { "name": "" },
  "alerts-rule-get": { "name": "" },
  "alerts-rule-list": {  },
  "alerts-rule-set": { "name": "", "new": "", "if_revision": "", "above": "", "blocked": "", "email": "", "for": "", "on": "", "operation": "", "owner": "", "repeat": "", "revision": "", "secret": "", "target": "", "topic": "", "url": "", "window": "" },
  "alerts-rule-test": { "name": "" },
  "alerts-silence-delete": { "name": "" },
  "alerts-silence-list": {  },
  "alerts-silence-set": { "name": "", "new": "", "actor": "", "comment": "", "ends": "", "for": "", "job": "", "rule": "", "starts": "", "state": "", "target": "" },
  "HookSpec": { "command": "", "timeout": "" },
  "RestartSpec": { "memory": "", "on_change": "", "unhealthy": "" },
  "CheckSpec": { "command": "", "host": "", "http": "", "https": "", "interval": "", "timeout": "" },
  "ServiceSpec": { "check": "CheckSpec", "port": "" },
  "StopSpec": { "grace": "", "main_first": "", "signal": "" },
  "UpdateSpec": { "batch": "", "canary": "", "deadline": "", "healthy_for": "", "promote": "" },
  "apps-apply": { "area": "", "name": "", "new": "", "if_changed": "", "before_release": "HookSpec", "command": "", "env": "", "files": "", "handles": "", "hosts": "", "package": "", "package_file": "", "restart": "RestartSpec", "service": "ServiceSpec", "stop": "StopSpec", "update": "UpdateSpec", "user": "", "uses": "" },
  "apps-delete": { "area": "", "name": "" },
  "apps-get": { "area": "", "name": "" },
  "apps-list": { "limit": "", "page_token": "", "area": "", "host": "" },
  "apps-logs": { "area": "", "name": "", "node": "", "host": "", "lines": "", "after": "" },
  "apps-promote": { "area": "", "name": "" },
  "apps-releases": { "area": "", "name": "" },
  "apps-restart": { "area": "", "name": "" },
  "apps-rollback": { "area": "", "name": "", "if_revision": "", "release": "" },
  "apps-stop": { "area": "", "name": "" },
  "apps-watch": { "area": "", "name": "", "wait": "" },
  "areas-create": { "description": "", "name": "", "parent": "" },
  "areas-create-put": { "name": "", "description": "", "parent": "" },
  "areas-delete": { "name": "", "if_revision": "" },
  "areas-get": { "name": "", "stale": "", "consistency": "" },
  "areas-levels": { "name": "", "stale": "", "consistency": "" },
  "areas-list": { "limit": "", "page_token": "", "parent": "", "stale": "", "revision": "", "wait": "", "consistency": "" },
  "areas-update": { "name": "", "if_revision": "", "description": "", "parent": "" },
  "audit-export": { "who": "", "door": "", "from": "", "kind": "", "name": "", "prefix": "", "action": "", "result": "", "since": "", "until": "", "revision": "", "request_id": "", "after": "" },
  "audit-list": { "who": "", "door": "", "from": "", "kind": "", "name": "", "prefix": "", "action": "", "result": "", "since": "", "until": "", "revision": "", "request_id": "", "stale": "", "limit": "", "page_token": "", "consistency": "" },
  "audit-verify": { "node": "", "head": "" },
  "auth-access-token": { "audience": "", "key": "", "nonce": "", "proof": "", "refresh_token": "", "secret": "", "time": "" },
  "auth-account-delete": { "service": "" },
  "auth-account-list": {  },
  "auth-account-register": { "service": "" },
  "auth-account-set": { "service": "", "new": "", "description": "", "disabled": "", "if_roles": "", "networks": "", "roles": "" },
  "auth-can": { "user": "", "action": "", "resource": "", "door": "", "from": "", "client_id": "" },
  "auth-certificate-create": { "user": "", "request": "", "ttl": "" },
  "auth-device": {  },
  "auth-device-session": { "device_code": "", "interval": "" },
  "auth-disable": {  },
  "auth-enable": { "password": "" },
  "auth-group-delete": { "group": "" },
  "auth-group-list": {  },
  "auth-group-set": { "group": "", "new": "", "add": "", "description": "", "if_roles": "", "members": "", "remove": "", "roles": "" },
  "Fence": { "batch": "", "position": "", "system": "", "token": "" },
  "ImportedGrant": { "patterns": "", "user": "", "vhost": "" },
  "ImportedRange": { "end": "", "key": "", "type": "" },
  "ImportedRole": { "grant": "ImportedGrant", "name": "", "ranges": "ImportedRange", "rules": "" },
  "ImportedToken": { "expires": "", "hash": "", "id": "" },
  "ImportedUser": { "confined": "", "description": "", "hash": "", "name": "", "networks": "", "roles": "", "tags": "", "token": "ImportedToken" },
  "auth-import": { "delete_roles": "", "delete_users": "", "fence": "Fence", "origin": "", "roles": "ImportedRole", "users": "ImportedUser" },
  "auth-import-digests": { "origin": "" },
  "auth-key-create": { "service": "", "ttl": "" },
  "auth-key-delete": { "service": "", "key": "", "cascade": "", "keep_created": "" },
  "auth-login": { "password": "", "token": "", "user": "" },
  "auth-logout": {  },
  "auth-oidc": { "return": "" },
  "auth-oidc-callback": { "code": "", "state": "", "error": "", "error_description": "" },
  "auth-password": { "new": "", "old": "" },
  "auth-public-keys": {  },
  "auth-role-delete": { "role": "" },
  "auth-role-list": {  },
  "auth-role-set": { "role": "", "new": "", "description": "", "if_rules": "", "rules": "" },
  "auth-rotate": { "now": "" },
  "auth-rules-explain": { "rules": "" },
  "auth-self": {  },
  "auth-session-end": { "id": "" },
  "auth-session-list": { "limit": "", "page_token": "", "user": "" },
  "auth-token-create": { "name": "", "rules": "", "ttl": "", "user": "" },
  "auth-token-delete": { "id": "", "cascade": "", "keep_created": "" },
  "auth-token-list": {  },
  "auth-token-revoke": { "id": "", "cascade": "", "keep_created": "" },
  "auth-user-delete": { "user": "" },
  "auth-user-list": {  },
  "auth-user-sessions-end": { "user": "" },
  "auth-user-set": { "user": "", "new": "", "description": "", "disabled": "", "if_roles": "", "networks": "", "password": "", "roles": "" },
  "authorities": {  },
  "backup-list": { "node": "" },
  "backup-save": { "allow_incomplete": "", "node": "" },
  "backup-status": { "node": "" },
  "backup-take": { "node": "", "stale": "", "no_streams": "", "allow_incomplete": "", "consistency": "" },
  "backup-upload": { "allow_incomplete": "", "node": "" },
  "config-clone": { "comment": "", "draft": "", "dry_run": "", "force": "", "from_area": "", "from_group": "", "if_exists": "", "keys": "", "to_area": "", "to_group": "" },
  "config-compare": { "left_area": "", "left_group": "", "right_area": "", "right_group": "", "effective": "", "diff": "", "stale": "", "consistency": "" },
  "config-delete": { "area": "", "group": "", "key": "", "comment": "", "if_revision": "", "force": "" },
  "config-diff": { "area": "", "group": "", "key": "", "from": "", "to": "", "stale": "", "consistency": "" },
  "config-discard": { "area": "", "group": "", "key": "", "comment": "", "if_revision": "", "force": "" },
  "config-draft": { "area": "", "group": "", "key": "", "if_revision": "", "comment": "", "content": "", "content_type": "", "force": "", "secret": "" },
  "config-draft-deletion": { "area": "", "group": "", "key": "", "if_revision": "", "force": "", "comment": "" },
  "config-drafts": { "limit": "", "page_token": "", "area": "", "group": "" },
  "config-effective": { "group": "", "area": "", "client": "", "ip": "", "labels": "", "hash": "", "stale": "", "explain": "", "revision": "", "wait": "", "consistency": "" },
  "config-effective-get": { "group": "", "area": "", "client": "", "ip": "", "labels": "", "hash": "", "stale": "", "explain": "", "key": "", "revision": "", "wait": "", "consistency": "" },
  "config-export": { "area": "", "group": "", "with": "" },
  "Rule": { "ips": "", "labels": "", "percent": "" },
  "config-gray": { "area": "", "group": "", "key": "", "name": "", "if_revision": "", "comment": "", "content": "", "content_type": "", "draft": "", "force": "", "priority": "", "rule": "Rule", "secret": "" },
  "config-gray-drop": { "area": "", "group": "", "key": "", "name": "", "force": "", "comment": "", "if_revision": "" },
  "config-gray-promote": { "area": "", "group": "", "key": "", "name": "", "force": "", "comment": "", "if_revision": "" },
  "config-group-delete": { "name": "" },
  "Stamp": { "actor": "", "comment": "", "revision": "", "time": "" },
  "config-group-put": { "name": "", "new": "", "if_revision": "", "changed": "Stamp", "description": "", "quotes": "", "review": "", "warnings": "" },
  "config-groups": { "stale": "", "consistency": "" },
  "config-history": { "limit": "", "page_token": "", "area": "", "group": "", "key": "", "stale": "", "consistency": "" },
  "config-import": { "area": "", "group": "", "if_exists": "", "draft": "", "force": "", "dry_run": "", "comment": "", "body": "" },
  "config-item": { "area": "", "group": "", "key": "", "which": "", "reveal": "", "stale": "", "consistency": "" },
  "config-items": { "limit": "", "page_token": "", "area": "", "group": "", "prefix": "", "has": "", "deleted": "", "latest": "", "stale": "", "consistency": "" },
  "config-listeners": { "limit": "", "page_token": "", "area": "", "group": "", "key": "", "explain": "" },
  "config-overview": { "limit": "", "page_token": "", "stale": "", "consistency": "" },
  "config-publish": { "area": "", "group": "", "key": "", "if_revision": "", "at": "", "comment": "", "content": "", "content_type": "", "force": "", "secret": "" },
  "DraftOf": { "area": "", "group": "", "key": "", "revision": "" },
  "config-publish-drafts": { "as_seen": "", "at": "", "comment": "", "force": "", "items": "DraftOf" },
  "config-rollback": { "area": "", "group": "", "key": "", "if_revision": "", "comment": "", "force": "", "number": "" },
  "config-scope-delete": { "name": "" },
  "config-scope-put": { "name": "", "new": "", "if_revision": "", "area": "", "changed": "Stamp", "priority": "", "rule": "Rule" },
  "config-scopes": { "stale": "", "consistency": "" },
  "config-settings": { "area": "", "group": "", "key": "", "if_revision": "", "description": "", "read_only": "", "schema": "" },
  "config-unschedule": { "area": "", "group": "", "key": "", "comment": "", "if_revision": "", "force": "" },
  "config-validate": { "area": "", "content": "", "content_type": "", "group": "", "key": "", "which": "" },
  "docs": {  },
  "docs-file": { "file": "" },
  "healthz": { "verbose": "" },
  "hosts-command-cancel": { "command": "" },
  "hosts-command-follow": { "command": "", "wait": "" },
  "hosts-command-get": { "command": "" },
  "hosts-command-list": { "limit": "", "page_token": "", "host": "" },
  "hosts-command-retry": { "command": "" },
  "hosts-dispatch": { "all": "", "area": "", "args": "", "batch": "", "command": "", "deep": "", "expire": "", "hosts": "", "input": "", "key": "", "labels": "", "max_failed": "", "timeout": "", "type": "" },
  "hosts-host-get": { "host": "" },
  "hosts-host-list": { "limit": "", "page_token": "", "area": "", "label": "" },
  "hosts-host-maintenance": { "host": "", "on": "" },
  "hosts-host-metrics": { "host": "", "node": "", "since": "" },
  "hosts-host-remove": { "host": "" },
  "hosts-host-update": { "host": "", "area": "", "labels": "", "remove_labels": "" },
  "hosts-invite-create": { "addresses": "", "area": "", "labels": "", "ttl": "", "uses": "" },
  "hosts-invite-delete": { "invite": "" },
  "hosts-invite-list": {  },
  "hosts-output": { "command": "", "host": "", "node": "" },
  "hosts-result-list": { "limit": "", "page_token": "", "command": "" },
  "hosts-uplink-attach": { "name": "", "token": "" },
  "hosts-uplink-detach": {  },
  "hosts-uplink-get": { "node": "" },
  "logs-find": { "service": "", "host": "", "level": "", "q": "", "trace_id": "", "limit": "", "since": "", "from": "", "to": "", "after": "", "wait": "", "attributes": "" },
  "logs-otlp": {  },
  "metrics": {  },
  "migration-begin": { "system": "", "address": "", "source": "" },
  "migration-delete": { "system": "", "token": "" },
  "migration-list": {  },
  "migration-objects": { "limit": "", "page_token": "", "system": "" },
  "MigrationObject": { "data": "", "deleted": "", "name": "", "type": "" },
  "migration-update": { "fence": "Fence", "objects": "MigrationObject", "phase": "" },
  "mq-amqp-get": { "node": "" },
  "mq-ask": { "queue": "", "data": "", "group": "", "headers": "", "key": "", "text": "", "timeout": "" },
  "AMQPBinding": { "arguments": "", "type": "" },
  "mq-bind": { "actor": "", "amqp": "AMQPBinding", "destination": "", "headers": "", "id": "", "key": "", "match": "", "queue": "", "revision": "", "topic": "", "updated": "" },
  "mq-binding-list": { "topic": "", "queue": "", "stale": "", "vhost": "", "consistency": "" },
  "mq-call": { "topic": "", "answers": "", "data": "", "headers": "", "key": "", "text": "", "timeout": "" },
  "mq-cancel": { "topic": "", "id": "" },
  "mq-cancel-enqueued": { "queue": "", "id": "" },
  "mq-consumer-list": { "queue": "", "node": "", "all": "" },
  "mq-dead-delete": { "queue": "", "all": "", "group": "", "ids": "" },
  "mq-dead-list": { "limit": "", "page_token": "", "queue": "", "group": "", "q": "", "stale": "", "consistency": "" },
  "mq-definitions-export": { "vhost": "" },
  "mq-definitions-import": { "file": "", "vhost": "" },
  "mq-delayed-list": { "limit": "", "page_token": "", "topic": "", "stale": "", "vhost": "", "queue": "", "consistency": "" },
  "NewMessage": { "data": "", "headers": "", "id": "", "key": "", "priority": "", "reply_to": "", "text": "", "ttl": "" },
  "mq-enqueue": { "queue": "", "at": "", "delay": "", "messages": "NewMessage" },
  "mq-finish": { "topic": "", "outcome": "", "ids": "" },
  "mq-group-delete": { "queue": "", "group": "" },
  "mq-group-set": { "queue": "", "group": "", "new": "", "paused": "" },
  "Definition": { "arguments": "", "auto_delete": "", "destination": "", "durable": "", "internal": "", "key": "", "kind": "", "name": "", "policy": "", "to_exchange": "", "type": "" },
  "mq-import-compare": { "definitions": "Definition", "usage": "" },
  "mq-import-definitions": { "definitions": "Definition", "fence": "Fence", "remove": "" },
  "AMQPMessage": { "body": "", "exchange": "", "key": "", "properties": "" },
  "mq-import-messages": { "fence": "Fence", "messages": "AMQPMessage", "queue": "" },
  "mq-jetstream-get": {  },
  "mq-jetstream-sync": { "node": "" },
  "mq-log-purge": { "topic": "" },
  "mq-log-read": { "topic": "", "from": "", "since": "", "key": "", "max": "", "wait": "" },
  "mq-mqtt-disconnect": { "client_id": "" },
  "mq-mqtt-get": {  },
  "mq-mqtt-import-skip": { "stream": "" },
  "mq-mqtt-retained-delete": { "topic": "", "filter": "" },
  "mq-mqtt-retained-list": { "filter": "", "search": "", "limit": "", "page_token": "" },
  "mq-mqtt-session-delete": { "client_id": "" },
  "mq-mqtt-session-list": { "client_id": "", "search": "", "state": "", "limit": "", "page_token": "" },
  "mq-mqtt-subscription-delete": { "client_id": "", "filter": "" },
  "mq-mqtt-subscription-list": { "client_id": "", "search": "", "limit": "", "page_token": "" },
  "mq-nats-get": { "node": "" },
  "mq-next": { "queue": "", "group": "", "wait": "", "ack_wait": "", "member": "" },
  "mq-peek": { "limit": "", "page_token": "", "queue": "", "group": "", "q": "", "held": "", "stale": "", "state": "", "id": "", "consistency": "" },
  "mq-policy-delete": { "vhost": "", "name": "", "operator": "", "if_revision": "" },
  "mq-policy-list": { "vhost": "" },
  "mq-policy-set": { "vhost": "", "name": "", "operator": "", "if_revision": "", "apply_to": "", "definition": "", "pattern": "", "priority": "" },
  "mq-prepare": { "topic": "", "at": "", "delay": "", "messages": "NewMessage", "producer": "" },
  "mq-prepared-list": { "topic": "", "producer": "", "asked": "", "page_token": "", "wait": "" },
  "mq-publish": { "topic": "", "at": "", "delay": "", "messages": "NewMessage", "producer": "" },
  "mq-purge": { "queue": "", "group": "" },
  "mq-queue-configure": { "queue": "", "if_revision": "", "settings": "" },
  "mq-queue-delete": { "queue": "", "if_revision": "" },
  "mq-queue-get": { "queue": "", "stale": "", "activity": "", "consistency": "" },
  "mq-queue-list": { "limit": "", "page_token": "", "prefix": "", "stale": "", "activity": "", "vhost": "", "consistency": "" },
  "mq-queue-pause": { "queue": "" },
  "mq-queue-resume": { "queue": "" },
  "mq-queue-set": { "queue": "", "if_revision": "", "ack_wait": "", "back_off": "", "dead_letters": "", "dead_max_bytes": "", "dead_max_messages": "", "dead_retention": "", "dedupe_window": "", "description": "", "max_bytes": "", "max_deliveries": "", "max_messages": "", "max_unacked": "", "rate": "", "ttl": "", "when_full": "" },
  "mq-rates-get": { "queue": "", "group": "" },
  "mq-redrive": { "queue": "", "all": "", "group": "", "ids": "", "message": "NewMessage", "rate": "" },
  "mq-reject": { "queue": "", "group": "", "ids": "", "reason": "" },
  "mq-reply": { "data": "", "headers": "", "reply_to": "", "text": "" },
  "mq-restore-binding": { "arguments": "", "key": "", "queue": "", "topic": "" },
  "BackupMessage": { "message": "", "record": "" },
  "mq-restore-messages": { "created": "", "dropped": "", "dry_run": "", "group": "", "list": "", "messages": "BackupMessage", "offset": "", "queue": "", "source": "" },
  "AMQPDeclaration": { "arguments": "", "auto_delete": "", "durable": "", "imported": "", "policy": "", "settings": "" },
  "mq-restore-queue": { "ack_wait": "", "amqp": "AMQPDeclaration", "back_off": "", "dead_letters": "", "dead_max_bytes": "", "dead_max_messages": "", "dead_retention": "", "dedupe_window": "", "description": "", "groups": "", "max_bytes": "", "max_deliveries": "", "max_messages": "", "max_unacked": "", "paused": "", "queue": "", "rate": "", "ttl": "", "when_full": "" },
  "mq-retry": { "queue": "", "group": "", "ids": "" },
  "mq-seek": { "queue": "", "group": "", "id": "", "skip": "", "time": "", "topic": "" },
  "mq-send": { "topic": "", "key": "", "id": "", "priority": "", "ttl": "", "reply_to": "", "producer": "", "delay": "", "at": "", "body": "" },
  "mq-settle": { "queue": "", "action": "", "delay": "", "late": "", "reason": "", "receipts": "", "stack": "", "unstarted": "" },
  "mq-subscribe": { "queue": "", "group": "", "prefetch": "", "ack_wait": "", "member": "", "auto_ack": "", "wait": "" },
  "mq-take": { "queue": "", "wait": "", "ack_wait": "", "consumer_id": "", "group": "", "lost_takes": "", "max": "", "member": "", "return_only": "", "take_id": "" },
  "mq-topic-delete": { "topic": "", "if_revision": "" },
  "mq-topic-get": { "topic": "", "stale": "", "consistency": "" },
  "mq-topic-list": { "limit": "", "page_token": "", "prefix": "", "stale": "", "vhost": "", "consistency": "" },
  "mq-topic-set": { "topic": "", "if_revision": "", "alternate": "", "dedupe_window": "", "description": "", "keep_age": "", "keep_bytes": "", "keep_messages": "", "kind": "", "level": "", "max_message_bytes": "", "order_by": "", "producers": "" },
  "mq-unbind": { "topic": "", "queue": "", "key": "", "match": "", "revision": "", "updated": "", "actor": "", "id": "", "destination": "" },
  "mq-vhost-delete": { "vhost": "", "if_revision": "" },
  "mq-vhost-get": { "vhost": "" },
  "mq-vhost-list": { "limit": "", "page_token": "", "stale": "", "usage": "", "consistency": "" },
  "mq-vhost-set": { "vhost": "", "if_revision": "", "default_queue_type": "", "description": "", "max_bytes": "", "max_connections": "", "max_queues": "", "tags": "" },
  "mq-webhook-delete": { "queue": "", "group": "" },
  "mq-webhook-list": { "queue": "", "vhost": "" },
  "mq-webhook-set": { "queue": "", "new": "", "if_revision": "", "actor": "", "blocked": "", "disabled": "", "error": "", "format": "", "group": "", "headers": "", "origin": "", "owner": "", "parallel": "", "paused_until": "", "previous_secret": "", "queue_paused": "", "rate": "", "revision": "", "secret": "", "signed": "", "timeout": "", "updated": "", "url": "" },
  "naming-client-deregister": { "client": "" },
  "naming-deregister": { "service": "", "area": "", "id": "", "client": "" },
  "naming-edit": { "service": "", "area": "", "id": "", "new": "", "if_revision": "", "drain": "", "metadata": "", "offline": "", "priority": "", "reason": "", "weight": "" },
  "naming-heartbeat": { "client": "", "tokens": "" },
  "naming-history": { "service": "", "area": "", "id": "" },
  "naming-list": { "limit": "", "page_token": "", "area": "", "prefix": "", "search": "", "tag": "", "index": "", "wait": "" },
  "naming-query": { "service": "", "area": "", "exact": "", "healthy": "", "tag": "", "any_tag": "", "no_tag": "", "versions": "", "zone": "", "zone_only": "", "where": "", "disabled": "", "subscriber": "", "index": "", "wait": "" },
  "naming-query-many": { "any_tag": "", "area": "", "disabled": "", "exact": "", "healthy": "", "no_tag": "", "services": "", "tag": "", "versions": "", "where": "", "zone": "", "zone_only": "" },
  "Check": { "body": "", "failures": "", "follow_redirects": "", "headers": "", "initial": "", "interval": "", "localhost": "", "method": "", "name": "", "passes": "", "remove_after": "", "secret_headers": "", "target": "", "timeout": "", "tls": "", "tls_server_name": "", "tls_verify": "", "type": "", "undamped": "", "warn_after": "" },
  "Port": { "name": "", "port": "" },
  "Registration": { "addresses": "", "area": "", "checks": "Check", "data": "", "disabled": "", "id": "", "metadata": "", "persistent": "", "port": "", "ports": "Port", "service": "", "tags": "", "version": "", "weight": "", "zone": "" },
  "naming-register": { "client": "", "forever": "", "instances": "Registration", "new": "", "remove_after": "", "tokens": "", "unhealthy_after": "" },
  "naming-report": { "service": "", "id": "", "area": "", "check": "", "client": "", "output": "", "status": "" },
  "naming-service-delete": { "service": "", "area": "" },
  "naming-service-set": { "service": "", "area": "", "new": "", "if_revision": "", "balance": "", "check": "Check", "description": "", "owner": "", "protect": "" },
  "naming-subscribers": { "limit": "", "page_token": "", "service": "", "subscriber": "" },
  "naming-targets": { "service": "", "area": "", "tag": "", "port": "" },
  "naming-unedit": { "service": "", "area": "", "id": "", "if_revision": "" },
  "Options": { "after_restore": "", "epoch": "", "max_step": "", "min_step": "", "of": "", "period_start": "", "reset": "", "sequence_bits": "", "start": "", "template": "", "time_bits": "", "time_zone": "", "worker_bits": "" },
  "numgen-create": { "description": "", "kind": "", "name": "", "options": "Options" },
  "numgen-create-put": { "name": "", "description": "", "kind": "", "options": "Options" },
  "numgen-decode": { "id": "", "kind": "", "name": "", "options": "Options" },
  "numgen-decode-get": { "name": "", "kind": "", "id": "" },
  "numgen-decode-post": { "name": "", "id": "", "kind": "", "options": "Options" },
  "numgen-delete": { "name": "" },
  "numgen-get": { "name": "", "stale": "", "consistency": "" },
  "numgen-ids": { "name": "", "count": "" },
  "numgen-ids-get": { "name": "", "n": "" },
  "numgen-list": { "limit": "", "page_token": "", "prefix": "", "stale": "", "consistency": "" },
  "numgen-set": { "name": "", "allow_lower": "", "next": "" },
  "numgen-update": { "name": "", "after_restore": "", "description": "", "max_step": "", "min_step": "" },
  "numgen-workers": { "limit": "", "page_token": "", "stale": "", "consistency": "" },
  "openapi": {  },
  "packages-delete": { "area": "", "name": "", "hash": "" },
  "packages-download": { "name": "", "hash": "", "area": "", "offset": "", "verify": "" },
  "packages-get": { "area": "", "name": "", "hash": "" },
  "packages-list": { "area": "", "name": "", "limit": "", "page_token": "" },
  "packages-upload": { "name": "", "hash": "", "area": "", "size": "", "offset": "", "node": "", "body": "" },
  "OnError": { "topic": "" },
  "FileSink": { "content": "", "path": "" },
  "Credential": { "secret": "", "value": "" },
  "HTTPSink": { "batch": "", "concurrency": "", "headers": "*Credential", "rate": "", "secret": "Credential", "timeout": "", "unordered": "", "url": "Credential" },
  "SASL": { "mechanism": "", "password": "Credential", "user": "" },
  "Kafka": { "brokers": "", "ca": "Credential", "compression": "", "sasl": "SASL", "tls": "", "topic": "" },
  "DatabaseTLS": { "ca": "Credential", "cert": "Credential", "key": "Credential" },
  "DatabaseSink": { "table": "", "tls": "DatabaseTLS", "url": "Credential" },
  "Plugin": { "config": "", "name": "", "secrets": "*Credential" },
  "Sink": { "file": "FileSink", "http": "HTTPSink", "kafka": "Kafka", "mysql": "DatabaseSink", "plugin": "Plugin", "postgres": "DatabaseSink", "queue": "", "topic": "" },
  "FileMove": { "settle": "", "to": "" },
  "Multiline": { "continuation": "", "end": "", "max_lines": "", "start": "", "timeout": "" },
  "FileSource": { "delimiter": "", "exclude": "", "format": "", "move": "FileMove", "multiline": "Multiline", "path": "" },
  "DatabaseSource": { "exclude_columns": "", "exclude_tables": "", "tables": "", "tls": "DatabaseTLS", "url": "Credential" },
  "Source": { "file": "FileSource", "group": "", "kafka": "Kafka", "mysql": "DatabaseSource", "plugin": "Plugin", "postgres": "DatabaseSource", "queue": "", "topic": "" },
  "Route": { "topic": "", "when": "" },
  "PipelinesStep": { "constant": "", "filter": "", "jq": "", "original": "", "plugin": "Plugin", "route": "Route", "template": "" },
  "pipelines-apply": { "name": "", "accept": "", "dry_run": "", "if_revision": "", "keep_amqp": "", "labels": "", "mode": "", "on_error": "OnError", "parallel": "", "reset": "", "sink": "Sink", "source": "Source", "steps": "PipelinesStep" },
  "pipelines-bad-record": { "name": "" },
  "pipelines-check": { "name": "" },
  "pipelines-delete": { "name": "" },
  "pipelines-demand": { "label": "" },
  "pipelines-file": { "name": "" },
  "pipelines-get": { "name": "" },
  "pipelines-history": { "name": "" },
  "pipelines-list": { "limit": "", "page_token": "" },
  "pipelines-preview": { "name": "", "if_revision": "", "text": "" },
  "pipelines-recopy": { "name": "", "tables": "" },
  "pipelines-reset": { "name": "" },
  "pipelines-restart": { "name": "" },
  "pipelines-runtimes": {  },
  "pipelines-schema": { "name": "" },
  "pipelines-skip": { "name": "", "fingerprint": "" },
  "pipelines-start": { "name": "" },
  "pipelines-stop": { "name": "" },
  "pipelines-try": { "events": "", "pipeline": "", "steps": "PipelinesStep" },
  "pipelines-verify": { "name": "" },
  "pipelines-verify-after": { "name": "", "after": "" },
  "portal": { "path": "" },
  "readyz": { "verbose": "", "service": "" },
  "scheduling-alarm-delete": { "alarm": "" },
  "scheduling-alarm-list": {  },
  "scheduling-alarm-set": { "alarm": "", "new": "", "if_revision": "", "actor": "", "area": "", "blocked": "", "email": "", "failures": "", "labels": "", "on": "", "owner": "", "repeat": "", "revision": "", "secret": "", "silence": "", "topic": "", "updated": "", "url": "" },
  "Dependency": { "area": "", "job": "", "on": "" },
  "Email": { "on": "", "to": "" },
  "Misfire": { "apply_to_waiting": "", "grace": "", "most": "", "policy": "", "window": "" },
  "Retry": { "max_wait": "", "most": "", "wait": "" },
  "Routing": { "key": "", "mode": "", "shards": "" },
  "Schedule": { "after_end": "", "at": "", "cron": "", "end": "", "every": "", "exclude": "", "include": "", "jitter": "", "quartz": "", "start": "", "zone": "" },
  "CommandTarget": { "args": "", "dir": "", "env": "", "program": "", "secret_env": "", "stdin": "" },
  "HostsTarget": { "all": "", "area": "", "args": "", "batch": "", "bound_to_run": "", "command": "", "deep": "", "expire": "", "input": "", "labels": "", "max_failed": "", "names": "", "timeout": "", "type": "" },
  "HTTPTarget": { "addresses": "", "body": "", "contains": "", "headers": "", "method": "", "redirects": "", "secret": "", "secret_headers": "", "service": "", "success": "", "url": "" },
  "MessageTarget": { "content": "", "headers": "", "key": "", "secret_headers": "", "topic": "" },
  "WorkerTarget": { "input": "", "queue": "" },
  "Target": { "command": "CommandTarget", "hosts": "HostsTarget", "http": "HTTPTarget", "message": "MessageTarget", "worker": "WorkerTarget" },
  "NamedSpec": { "after": "Dependency", "area": "", "concurrency": "", "description": "", "email": "Email", "keep_runs": "", "labels": "", "late_after": "", "limits": "", "misfire": "Misfire", "name": "", "on_lost": "", "params": "", "queue_most": "", "retry": "Retry", "routing": "Routing", "schedule": "Schedule", "start_within": "", "target": "Target", "timeout": "" },
  "Choice": { "area": "", "labels": "", "prefix": "" },
  "scheduling-apply": { "all": "", "dry_run": "", "jobs": "NamedSpec", "prune": "Choice" },
  "scheduling-backfill": { "area": "", "job": "", "dry_run": "", "from": "", "params": "", "run": "", "until": "" },
  "scheduling-calendar-delete": { "calendar": "" },
  "scheduling-calendar-list": {  },
  "scheduling-calendar-set": { "calendar": "", "new": "", "if_revision": "", "actor": "", "days": "", "description": "", "revision": "", "updated": "" },
  "scheduling-graph": { "area": "", "labels": "", "prefix": "", "job": "", "stale": "", "consistency": "" },
  "scheduling-job-delete": { "area": "", "job": "", "if_revision": "" },
  "scheduling-job-get": { "area": "", "job": "", "stale": "", "consistency": "" },
  "scheduling-job-list": { "limit": "", "page_token": "", "area": "", "labels": "", "prefix": "", "only": "", "stale": "", "consistency": "" },
  "scheduling-job-set": { "area": "", "job": "", "if_revision": "", "after": "Dependency", "concurrency": "", "description": "", "email": "Email", "keep_runs": "", "labels": "", "late_after": "", "limits": "", "misfire": "Misfire", "on_lost": "", "params": "", "queue_most": "", "retry": "Retry", "routing": "Routing", "schedule": "Schedule", "start_within": "", "target": "Target", "timeout": "" },
  "scheduling-limit-delete": { "limit": "" },
  "scheduling-limit-list": {  },
  "scheduling-limit-set": { "limit": "", "new": "", "if_revision": "", "actor": "", "description": "", "most": "", "revision": "", "running": "", "updated": "" },
  "scheduling-log": { "run": "", "after": "", "tail": "", "wait": "" },
  "scheduling-overview": { "area": "", "labels": "", "prefix": "" },
  "scheduling-pause": { "area": "", "below": "", "job": "", "labels": "", "paused": "", "prefix": "" },
  "scheduling-preview": { "area": "", "count": "", "from": "", "job": "", "lang": "", "schedule": "Schedule" },
  "scheduling-rollback": { "area": "", "job": "", "if_revision": "", "version": "" },
  "scheduling-run": { "area": "", "job": "", "params": "", "traceparent": "", "tracestate": "" },
  "scheduling-run-complete": { "run": "", "outcome": "", "output": "", "token": "" },
  "scheduling-run-get": { "run": "", "stale": "", "wait": "", "consistency": "" },
  "scheduling-run-kill": { "run": "" },
  "scheduling-run-list": { "limit": "", "page_token": "", "area": "", "labels": "", "prefix": "", "job": "", "states": "", "since": "", "until": "", "stale": "", "consistency": "" },
  "scheduling-timeline": { "limit": "", "page_token": "", "area": "", "labels": "", "prefix": "", "since": "", "until": "", "failed": "", "most": "" },
  "scheduling-version-list": { "limit": "", "page_token": "", "area": "", "job": "" },
  "scheduling-worker-leave": { "worker": "", "trace_context": "" },
  "scheduling-worker-list": { "limit": "", "page_token": "", "area": "", "queue": "", "stale": "", "consistency": "" },
  "DoneRun": { "outcome": "", "output": "", "run": "", "status": "", "token": "" },
  "LogText": { "run": "", "text": "", "token": "" },
  "RunningRun": { "progress": "", "run": "", "token": "" },
  "scheduling-worker-poll": { "worker": "", "wait": "", "done": "DoneRun", "leaving": "", "log": "LogText", "report_only": "", "running": "RunningRun", "timeouts": "", "trace_context": "" },
  "scheduling-worker-register": { "area": "", "labels": "", "name": "", "queues": "", "slots": "", "weight": "" },
  "AlertsRule": { "above": "", "blocked": "", "email": "", "for": "", "if_revision": "", "name": "", "new": "", "on": "", "operation": "", "owner": "", "repeat": "", "revision": "", "secret": "", "target": "", "topic": "", "url": "", "window": "" },
  "AppItem": { "area": "", "before_release": "HookSpec", "command": "", "env": "", "files": "", "handles": "", "hosts": "", "name": "", "package": "", "package_file": "", "restart": "RestartSpec", "service": "ServiceSpec", "stop": "StopSpec", "update": "UpdateSpec", "user": "", "uses": "" },
  "WarehouseCreateRequest": { "description": "", "name": "", "parent": "" },
  "BindingItem": { "actor": "", "amqp": "AMQPBinding", "destination": "", "headers": "", "id": "", "key": "", "match": "", "name": "", "queue": "", "revision": "", "topic": "", "updated": "" },
  "CalendarItem": { "days": "", "description": "", "name": "" },
  "ConfigItem": { "area": "", "comment": "", "content": "", "content_type": "", "description": "", "group": "", "key": "", "name": "", "read_only": "", "schema": "", "secret": "" },
  "ConfigGroupItem": { "description": "", "name": "", "quotes": "", "review": "" },
  "CreateRequest": { "description": "", "kind": "", "name": "", "options": "Options" },
  "InstanceItem": { "addresses": "", "area": "", "checks": "Check", "data": "", "disabled": "", "id": "", "metadata": "", "persistent": "", "port": "", "ports": "Port", "service": "", "tags": "", "version": "", "weight": "", "zone": "" },
  "LimitItem": { "description": "", "most": "", "name": "" },
  "PipelineItem": { "accept": "", "keep_amqp": "", "labels": "", "mode": "", "name": "", "on_error": "OnError", "parallel": "", "sink": "Sink", "source": "Source", "steps": "PipelinesStep" },
  "PolicyItem": { "apply_to": "", "definition": "", "name": "", "operator": "", "pattern": "", "priority": "", "vhost": "" },
  "QueueItem": { "ack_wait": "", "back_off": "", "dead_letters": "", "dead_max_bytes": "", "dead_max_messages": "", "dead_retention": "", "dedupe_window": "", "description": "", "groups": "", "max_bytes": "", "max_deliveries": "", "max_messages": "", "max_unacked": "", "name": "", "rate": "", "settings": "", "ttl": "", "when_full": "" },
  "QuotaItem": { "max_bytes": "", "max_keys": "", "max_watches": "", "prefix": "", "write_rate": "" },
  "RoleItem": { "description": "", "name": "", "rules": "" },
  "SamplingItem": { "rate": "", "service": "" },
  "ScopeItem": { "area": "", "name": "", "priority": "", "rule": "Rule" },
  "AccountItem": { "description": "", "disabled": "", "name": "", "networks": "", "roles": "" },
  "ServiceItem": { "area": "", "balance": "", "check": "Check", "description": "", "name": "", "owner": "", "protect": "" },
  "TopicItem": { "alternate": "", "dedupe_window": "", "description": "", "keep_age": "", "keep_bytes": "", "keep_messages": "", "kind": "", "level": "", "max_message_bytes": "", "name": "", "order_by": "", "producers": "" },
  "UserGroupItem": { "description": "", "members": "", "name": "", "roles": "" },
  "UserItem": { "description": "", "disabled": "", "name": "", "networks": "", "password": "", "roles": "" },
  "VirtualHostItem": { "default_queue_type": "", "description": "", "max_bytes": "", "max_connections": "", "max_queues": "", "name": "", "tags": "" },
  "WebhookItem": { "actor": "", "blocked": "", "disabled": "", "error": "", "format": "", "group": "", "headers": "", "if_revision": "", "name": "", "new": "", "origin": "", "owner": "", "parallel": "", "paused_until": "", "previous_secret": "", "queue": "", "queue_paused": "", "rate": "", "revision": "", "secret": "", "signed": "", "timeout": "", "updated": "", "url": "" },
  "system-apply": { "alerts": "AlertsRule", "apps": "AppItem", "areas": "WarehouseCreateRequest", "bindings": "BindingItem", "calendars": "CalendarItem", "check": "", "config": "ConfigItem", "config_groups": "ConfigGroupItem", "confirmed": "", "dry_run": "", "force": "", "generators": "CreateRequest", "instances": "InstanceItem", "jobs": "NamedSpec", "limits": "LimitItem", "pipelines": "PipelineItem", "policies": "PolicyItem", "prune": "", "queues": "QueueItem", "quotas": "QuotaItem", "redeploy": "", "repository": "", "roles": "RoleItem", "sampling": "SamplingItem", "scopes": "ScopeItem", "service_accounts": "AccountItem", "services": "ServiceItem", "set": "", "source": "", "topics": "TopicItem", "uploads": "", "user_groups": "UserGroupItem", "users": "UserItem", "virtual_hosts": "VirtualHostItem", "webhooks": "WebhookItem" },
  "system-attention": { "node": "" },
  "system-clients": { "node": "", "all": "" },
  "system-clients-redirect": { "address": "", "name": "", "node": "" },
  "system-clients-refuse": { "address": "", "for": "", "name": "", "node": "" },
  "system-cluster": {  },
  "system-compare-hashes": { "content": "" },
  "system-disk": { "node": "" },
  "system-export": { "lists": "" },
  "system-finalize": {  },
  "system-handover": { "force": "", "node": "", "undo": "" },
  "system-history": { "node": "", "series": "", "cluster": "", "since": "", "step": "" },
  "system-invite": { "host": "", "id": "", "replica": "", "ttl": "" },
  "system-leader-transfer": { "to": "" },
  "system-log": { "node": "", "level": "", "q": "", "after": "", "limit": "", "wait": "" },
  "system-maintenance": { "id": "", "force": "", "on": "", "reason": "" },
  "system-member-promote": { "id": "", "caught_up": "" },
  "system-member-remove": { "id": "", "force": "" },
  "system-node": { "node": "" },
  "system-resume": {  },
  "system-search": { "q": "", "kinds": "", "names": "", "limit": "", "all": "", "page_token": "" },
  "system-security": {  },
  "system-security-change": { "by_hand": "", "certificate": "", "change": "", "keep_old": "", "key": "", "self_signed": "" },
  "system-services": { "node": "" },
  "system-session-close": { "id": "" },
  "system-session-open": {  },
  "system-set-forget": { "set": "" },
  "system-set-list": { "set": "", "list": "", "name": "" },
  "system-settings": { "node": "" },
  "system-task": { "id": "" },
  "system-task-cancel": { "id": "" },
  "system-tasks": { "node": "" },
  "Step": { "do": "", "with": "" },
  "system-txn": { "steps": "Step" },
  "system-watch": { "of": "", "revision": "", "wait": "" },
  "traces-find": { "service": "", "operation": "", "failed": "", "min_duration": "", "order": "", "limit": "", "since": "", "from": "", "to": "", "attributes": "", "max_duration": "", "succeeded": "" },
  "traces-get": { "trace_id": "" },
  "traces-jaeger-sampling": { "service": "" },
  "traces-map": { "since": "", "from": "", "to": "" },
  "traces-metrics": { "service": "", "operation": "", "step": "", "since": "", "from": "", "to": "" },
  "traces-otlp": {  },
  "traces-sampling-delete": { "service": "" },
  "traces-sampling-list": {  },
  "traces-sampling-set": { "new": "", "rate": "", "service": "" },
  "traces-services": { "since": "", "from": "", "to": "" },
  "warehouse-compact": { "revision": "" },
  "warehouse-copy": { "dry_run": "", "from": "", "if_exists": "", "if_unchanged_since": "", "move": "", "to": "" },
  "warehouse-defrag": {  },
  "warehouse-delete": { "key": "", "if_revision": "", "if_lock": "", "if_election": "", "token": "" },
  "warehouse-delete-range": { "prefix": "", "start": "", "end": "", "all": "", "dry_run": "", "if_lock": "", "if_election": "", "token": "" },
  "warehouse-diff": { "key": "", "prefix": "", "start": "", "end": "", "all": "", "from": "", "to": "", "limit": "" },
  "warehouse-election-acquire": { "name": "", "wait": "", "holder": "", "lease": "", "stay": "", "ttl": "" },
  "warehouse-election-get": { "name": "", "stale": "", "token": "", "wait": "", "consistency": "" },
  "warehouse-election-list": { "stale": "", "limit": "", "page_token": "", "consistency": "" },
  "warehouse-election-release": { "name": "", "lease": "", "token": "", "revoke": "" },
  "warehouse-folder-watch": { "path": "", "revision": "", "wait": "" },
  "warehouse-get": { "key": "", "raw": "", "revision": "", "stale": "", "wait": "", "consistency": "" },
  "warehouse-history": { "key": "", "stale": "", "before": "", "limit": "", "values": "", "consistency": "" },
  "ImportedKey": { "create_revision": "", "deleted": "", "key": "", "lease": "", "mod_revision": "", "value": "", "version": "" },
  "ImportedLease": { "id": "", "ttl_ms": "" },
  "warehouse-import": { "action": "", "fence": "Fence", "keys": "ImportedKey", "leases": "ImportedLease", "more": "", "revision": "" },
  "warehouse-import-leases": { "from": "" },
  "warehouse-import-status": {  },
  "warehouse-lease-get": { "id": "", "keys": "" },
  "warehouse-lease-grant": { "id": "", "ttl": "" },
  "warehouse-lease-keepalive": { "id": "" },
  "warehouse-lease-list": { "detail": "", "stale": "", "limit": "", "page_token": "", "consistency": "" },
  "warehouse-lease-revoke": { "id": "" },
  "warehouse-limit-set": { "limit_bytes": "" },
  "warehouse-lock-acquire": { "name": "", "wait": "", "holder": "", "lease": "", "stay": "", "ttl": "" },
  "warehouse-lock-get": { "name": "", "stale": "", "token": "", "wait": "", "consistency": "" },
  "warehouse-lock-list": { "stale": "", "limit": "", "page_token": "", "consistency": "" },
  "warehouse-lock-release": { "name": "", "lease": "", "token": "", "revoke": "" },
  "warehouse-put": { "key": "", "if_revision": "", "ttl": "", "lease": "", "if_lock": "", "if_election": "", "token": "", "body": "" },
  "warehouse-quota-list": {  },
  "warehouse-quota-set": { "new": "", "if_limits": "", "max_bytes": "", "max_keys": "", "max_watches": "", "prefix": "", "write_rate": "" },
  "warehouse-range": { "prefix": "", "start": "", "end": "", "revision": "", "stale": "", "keys_only": "", "brief": "", "count": "", "limit": "", "page_token": "", "consistency": "" },
  "warehouse-rollback": { "all": "", "dry_run": "", "end": "", "if_unchanged_since": "", "key": "", "prefix": "", "revision": "", "start": "", "store_revision": "" },
  "warehouse-space": {  },
  "warehouse-status": { "stale": "", "consistency": "" },
  "warehouse-tree": { "prefix": "", "delimiter": "", "after": "", "limit": "", "stale": "", "consistency": "" },
  "DeleteOperation": { "all": "", "end": "", "key": "", "prefix": "", "prev": "", "start": "" },
  "PutOperation": { "ignore_lease": "", "ignore_value": "", "key": "", "lease": "", "prev": "", "text": "", "ttl": "", "value": "" },
  "RangeOperation": { "all": "", "count_only": "", "end": "", "key": "", "keys_only": "", "limit": "", "order": "", "prefix": "", "revision": "", "sort_by": "", "start": "" },
  "Condition": { "all": "", "end": "", "is": "", "key": "", "lease": "", "number": "", "prefix": "", "start": "", "target": "", "text": "", "value": "" },
  "Held": { "election": "", "key": "", "lock": "", "token": "" },
  "Txn": { "else": "Operation", "if": "Condition", "if_holding": "Held", "then": "Operation" },
  "Operation": { "delete": "DeleteOperation", "put": "PutOperation", "range": "RangeOperation", "txn": "Txn" },
  "warehouse-txn": { "else": "Operation", "if": "Condition", "if_holding": "Held", "then": "Operation" },
  "warehouse-watch": { "prefix": "", "start": "", "end": "", "key": "", "revision": "", "wait": "", "prev": "", "values": "" },
};
