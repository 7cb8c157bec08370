# Code generated from docs/openapi.json by "make fix-golden". DO NOT EDIT.
# ruff: noqa: E501
# fmt: off
"""Types of the REST API. They take long to load, so the SDK names them only through nekoq.api.

The operation "mq-take" takes an MqTakeInput and returns an MqTakeOutput. An input has the path
parameters, the query parameters and the members of the JSON body side by side; a raw body is its
member "body". 64-bit numbers that can exceed 2^53 are decimal strings.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict

from ._generated import Duration

if TYPE_CHECKING:
    from typing_extensions import NotRequired


ErrorCode: TypeAlias = Literal[
    "invalid_argument",
    "unknown_field",
    "bad_page_token",
    "future_revision",
    "unauthenticated",
    "forbidden",
    "not_found",
    "method_not_allowed",
    "not_acceptable",
    "already_exists",
    "revision_mismatch",
    "conflict",
    "failed_precondition",
    "compacted",
    "session_expired",
    "lease_not_found",
    "stale_token",
    "too_large",
    "unsupported_media_type",
    "too_many_requests",
    "canceled",
    "internal",
    "unimplemented",
    "no_leader",
    "outcome_unknown",
    "deadline_exceeded",
    "unavailable",
    "shutting_down",
    "service_off",
    "clock_moved_back",
    "exhausted",
    "storage_full",
    "corrupt",
    "identity_refused",
    "version_too_old",
    "watcher_too_slow",
    "protocol_violation",
    "watch_reset",
    "duplicate_key",
    "quota_exceeded",
    "too_many_operations",
    "not_leader",
    "register_again",
    "not_ready",
    "idempotency_key_reused",
    "no_binding",
]


class AMQPBinding(TypedDict):
    arguments: NotRequired[Any]
    """An object with the arguments of the binding."""
    type: NotRequired[Literal["direct", "fanout", "topic", "headers"]]
    """direct matches the key literally, fanout matches every message, topic has the wildcards * and #, and headers matches the arguments."""


class AMQPDeclaration(TypedDict):
    arguments: NotRequired[str]
    """Field table of the declared arguments, in base64."""
    auto_delete: NotRequired[bool]
    """Whether it is deleted when its last AMQP consumer leaves."""
    durable: NotRequired[bool]
    """Whether it was declared durable."""
    imported: NotRequired[bool]
    """Whether it was migrated from RabbitMQ."""
    policy: NotRequired[str]
    """Field table of the arguments from RabbitMQ's policies, in base64."""
    settings: NotRequired[str]
    """Field table of the arguments that were set later, in base64."""


class AMQPListener(TypedDict):
    address: NotRequired[str]
    """Address that clients connect to. Absent if the listener is off."""
    node: str
    """ID of the node."""


class AMQPMessage(TypedDict):
    body: NotRequired[str]
    """Body, in base64."""
    exchange: NotRequired[str]
    """Exchange to which the message was published. It need not exist."""
    key: NotRequired[str]
    """Routing key, in base64."""
    properties: str
    """Property flags and property list of the content header, in base64."""


class AMQPQueue(TypedDict):
    arguments: NotRequired[Any]
    """An object with the arguments as declared."""
    auto_delete: NotRequired[bool]
    """Whether it is deleted when its last AMQP consumer leaves."""
    dead_letter_exchange: NotRequired[str]
    """Exchange that receives the dead letters. Empty is the default exchange."""
    durable: NotRequired[bool]
    """Whether it was declared durable. Every queue is replicated."""
    exclusive: NotRequired[bool]
    """Whether it belongs to one connection, and is deleted when that closes."""
    max_length: NotRequired[int]
    """Maximum number of ready messages."""
    max_length_bytes: NotRequired[int]
    """Maximum size of the bodies of the ready messages, in bytes."""
    message_ttl: NotRequired[str]
    """Time after which a ready message expires."""
    operator_policy_name: NotRequired[str]
    """Name of the operator policy that applies to it."""
    overflow: NotRequired[str]
    """Behaviour at these two limits: drop-head, reject-publish or reject-publish-dlx."""
    policy: NotRequired[Any]
    """An object with the arguments that policies add or change. They override the declared ones and the settings."""
    policy_definition: NotRequired[Any]
    """The merged definitions of these two."""
    policy_name: NotRequired[str]
    """Name of the policy that applies to it."""
    settings: NotRequired[Any]
    """An object with the keys of a policy that were set on this queue. They override the declared arguments."""


class AccessCredential(TypedDict):
    id: str
    """ID of the token or key."""
    kind: Literal["token", "key"]
    """Kind of the credential."""
    name: NotRequired[str]
    """Label of the token."""
    user: str
    """User whose permissions it has."""


class AccessKey(TypedDict):
    actor: NotRequired[str]
    """Who created the key."""
    created: str
    """When the key was created."""
    expires: NotRequired[str]
    """When the key expires."""
    key: str
    """Key ID. It is not secret."""


class AccessKey2(TypedDict):
    alg: str
    """Signature algorithm; always EdDSA."""
    crv: str
    """Curve; always Ed25519."""
    kid: str
    """Key ID, as it appears in the header of tokens signed with this key."""
    kty: str
    """Key type; always OKP."""
    use: str
    """Intended use; always sig."""
    x: str
    """Public key, base64url-encoded."""


class AccessSelf(TypedDict):
    changes: list[str]
    """Resource kinds, as named in rules, in which the caller may change at least one resource. All kinds while authentication is disabled."""
    enabled: bool
    """Whether authentication is enabled. If it is not, all requests are allowed."""
    groups: NotRequired[list[str]]
    """The caller's groups."""
    oidc: NotRequired[str]
    """Display name of the OpenID Connect provider, if one is configured; log in with GET /v1/auth/oidc."""
    reads: list[str]
    """Resource kinds in which the caller may read at least one resource. All kinds while authentication is disabled."""
    roles: NotRequired[list[str]]
    """The caller's roles, including those inherited from groups."""
    token: NotRequired[str]
    """ID of the API token that the request was sent with."""
    user: NotRequired[str]
    """Name of the caller; empty for an unauthenticated client."""


class AccessToken(TypedDict):
    access_token: str
    """The access token. Send it as Authorization: Bearer TOKEN."""
    expires_in: int
    """Seconds until the access token expires."""
    refresh_token: NotRequired[str]
    """Token that obtains new access tokens without the key; valid for auth.refresh_ttl."""
    subject: str
    """Subject of the token, such as service/orders or user/alice."""
    token_type: str
    """Token type; always Bearer."""


class AccessTokenRequest(TypedDict):
    audience: NotRequired[str]
    """Intended recipient of the token, such as the service you will call. Only that recipient accepts it. Default: nekoq, the servers."""
    key: NotRequired[str]
    """ID of a service account key."""
    nonce: NotRequired[str]
    """Arbitrary string. A proof is accepted only once; a different nonce gives a different proof."""
    proof: NotRequired[str]
    """Hex-encoded HMAC-SHA256 of key, time and nonce, joined by newlines (no trailing newline), keyed with the secret."""
    refresh_token: NotRequired[str]
    """Refresh token returned with an earlier access token."""
    secret: NotRequired[str]
    """The key's secret. Alternatively, send time and proof."""
    time: NotRequired[int]
    """Time of the proof in Unix seconds. It must be within auth.proof_window of the server's clock."""


class Account(TypedDict):
    description: NotRequired[str]
    """Description of the account."""
    disabled: NotRequired[bool]
    """Whether the account is disabled and so has no permissions."""
    keys: list[AccessKey]
    """The account's keys, oldest first."""
    networks: NotRequired[list[str]]
    """Networks from which the account may connect; a leading ! denies a network."""
    roles: list[str]
    """The account's roles."""
    service: str
    """Service account name."""


class AccountDigests(TypedDict):
    enabled: bool
    """Whether authentication is enabled."""
    max_tokens: int
    """How many tokens this origin can have beside the other tokens."""
    roles: dict[str, str]
    """Digest by role name; empty for a role of another origin."""
    users: dict[str, str]
    """Digest by user name; empty for a user of another origin."""


class AccountItem(TypedDict):
    description: NotRequired[str]
    """Description of the account."""
    disabled: NotRequired[bool]
    """Disable the account. Without this field, a disabled account stays so."""
    name: str
    """Name of the account."""
    networks: NotRequired[list[str]]
    """Networks from which it may connect; a leading ! denies one. Default: all."""
    roles: NotRequired[list[str]]
    """Complete list of its roles."""


class AccountList(TypedDict):
    accounts: list[Account]
    """Service accounts, sorted by name."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""


class Activity(TypedDict):
    consumers: int
    """Number of consumers on all nodes."""
    incomplete: NotRequired[bool]
    """There may be more consumers: a node did not respond, or a group has more than 100,000 unacknowledged messages."""
    rates: NotRequired[RateSample]
    """Rates of the last 5 seconds. Absent if the node has just started or cannot reach the leader."""


class Alarm(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    alarm: str
    """Name of the alert rule."""
    area: NotRequired[str]
    """Alert only on jobs in this area. Defaults to all areas."""
    blocked: NotRequired[str]
    """In responses: why it sends no notifications, if its owner is gone or lacks a permission."""
    email: NotRequired[str]
    """Up to 20 comma-separated addresses that receive each notification as an email."""
    failures: NotRequired[int]
    """Number of consecutive failed runs that triggers the alert. Default 1."""
    if_revision: NotRequired[int]
    """Apply only if the job alert is at this revision. 0 requires that there is none."""
    labels: NotRequired[list[str]]
    """Alert only on jobs with all of these labels, such as team=shop."""
    new: NotRequired[bool]
    """Fail if the job alert already exists."""
    on: NotRequired[list[str]]
    """Conditions to alert on: failed, late, skipped or missing. Defaults to all."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    repeat: NotRequired[str]
    """Interval of reminders until the job recovers, 1m to 720h. By default there are none."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key."""
    silence: NotRequired[str]
    """Report a job as missing if no run has succeeded for this long. Default 0s (disabled)."""
    topic: NotRequired[str]
    """Topic that receives each notification as a message, with the code as its routing key."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: NotRequired[str]
    """URL that receives each notification as a JSON POST request."""


class AlarmList(TypedDict):
    alarms: list[Alarm]
    """Alert rules, sorted by name."""


class Alert(TypedDict):
    delivery_error: NotRequired[str]
    """Why a notification has not been delivered."""
    ended: NotRequired[str]
    """Time at which it was resolved."""
    id: str
    """ID of the alert, the same when it fires and when it is resolved."""
    on: str
    """Condition of the rule."""
    reminder: NotRequired[int]
    """Number of the latest reminder, counted from 1."""
    rule: str
    """Name of the rule."""
    silenced_by: NotRequired[str]
    """In lists: the name of an active silence that matches this firing alert."""
    started: str
    """Time at which the alert fired."""
    state: Literal["firing", "resolved", "test"]
    """Whether the condition still holds."""
    target: str
    """Service, queue, pipeline, host or app that it is about."""
    text: str
    """One sentence for people."""
    value: float
    """Value at the last change of state, in the unit of the threshold."""


class AlertList(TypedDict):
    alerts: list[Alert]
    """Firing alerts and then resolved ones, newest first."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    truncated: NotRequired[bool]
    """True if there are more than the 2,000 alerts that are listed."""


AlertsRule = TypedDict("AlertsRule", {  # noqa: RUF100, UP013
    "above": "NotRequired[float]",
    "blocked": "NotRequired[str]",
    "email": "NotRequired[str]",
    "for": "NotRequired[str]",
    "if_revision": "NotRequired[int]",
    "name": "str",
    "new": "NotRequired[bool]",
    "on": "Literal['error_rate', 'p99', 'backlog', 'dead_letters', 'oldest_message', 'pipeline_failed', 'pipeline_stalled', 'host_offline', 'disk', 'crash_loop', 'rollback', 'backup_failed']",
    "operation": "NotRequired[str]",
    "owner": "NotRequired[str]",
    "repeat": "NotRequired[str]",
    "revision": "NotRequired[int]",
    "secret": "NotRequired[str]",
    "target": "NotRequired[str]",
    "topic": "NotRequired[str]",
    "url": "NotRequired[str]",
    "window": "NotRequired[str]",
})


AlertsRuleSetBody = TypedDict("AlertsRuleSetBody", {  # noqa: RUF100, UP013
    "above": "NotRequired[float]",
    "blocked": "NotRequired[str]",
    "email": "NotRequired[str]",
    "for": "NotRequired[Duration]",
    "on": "Literal['error_rate', 'p99', 'backlog', 'dead_letters', 'oldest_message', 'pipeline_failed', 'pipeline_stalled', 'host_offline', 'disk', 'crash_loop', 'rollback', 'backup_failed']",
    "operation": "NotRequired[str]",
    "owner": "NotRequired[str]",
    "repeat": "NotRequired[Duration]",
    "revision": "NotRequired[int]",
    "secret": "NotRequired[str]",
    "target": "NotRequired[str]",
    "topic": "NotRequired[str]",
    "url": "NotRequired[str]",
    "window": "NotRequired[Duration]",
})


AlertsSilenceSetBody = TypedDict("AlertsSilenceSetBody", {  # noqa: RUF100, UP013
    "actor": "NotRequired[str]",
    "comment": "NotRequired[str]",
    "ends": "NotRequired[str]",
    "for": "NotRequired[Duration]",
    "job": "NotRequired[str]",
    "rule": "NotRequired[str]",
    "starts": "NotRequired[str]",
    "state": "NotRequired[Literal['pending', 'active', 'expired']]",
    "target": "NotRequired[str]",
})


class Answer(TypedDict):
    answers: list[Any]
    """Response of each step, in order."""
    revision: NotRequired[int]
    """Store revision after the transaction."""


class App(TypedDict):
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    blocked: NotRequired[str]
    """Why the owner could not apply the app now. Its processes keep running, but it gets no new configuration or hosts."""
    current: NotRequired[int]
    """Number of the last completed release, which new hosts get."""
    failure: NotRequired[str]
    """Why the last release or restart failed. Absent once the app is changed again."""
    healthy: int
    """Number of online hosts on which it is healthy."""
    hosts: int
    """Number of hosts that the app selects."""
    instances: NotRequired[list[HostsInstance]]
    """State on each host. Not in lists."""
    latest: HostsRelease
    """The newest release."""
    name: str
    """Name of the app, which is also its name in discovery."""
    owner: NotRequired[str]
    """User with whose permissions the app acts. Absent if it was applied without authentication."""
    revision: NotRequired[int]
    """Store revision of the last change, which includes the progress of a rollout."""
    rollout: NotRequired[Rollout]
    """The rollout that is under way."""
    state: Literal["rolling_out", "awaiting_promotion", "rolling_back", "running", "failed", "stopped"]
    """State of the app."""
    warning: NotRequired[str]
    """Always empty."""


class AppItem(TypedDict):
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    before_release: NotRequired[HookSpec]
    """A command that runs once before each release, such as a database migration."""
    command: NotRequired[list[str]]
    """Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar."""
    env: NotRequired[dict[str, str]]
    """Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign."""
    files: NotRequired[dict[str, str]]
    """Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them."""
    handles: NotRequired[list[str]]
    """Message types that the app handles as a processor."""
    hosts: NotRequired[dict[str, str]]
    """The app runs on the hosts in its area or below it that have all of these labels."""
    name: str
    """Name of the app, which is also its name in discovery."""
    package: NotRequired[dict[str, str]]
    """SHA-256 of an uploaded package by platform, such as linux/amd64, or any."""
    package_file: NotRequired[str]
    """If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar."""
    restart: NotRequired[RestartSpec]
    """Reasons for a restart, besides the end of the process."""
    service: NotRequired[ServiceSpec]
    """Registers the app in discovery."""
    stop: NotRequired[StopSpec]
    """How the processes are stopped."""
    update: NotRequired[UpdateSpec]
    """How releases are rolled out."""
    user: NotRequired[str]
    """User to run as, who may also call through the app's sidecar. Defaults to the agent's user."""
    uses: NotRequired[list[str]]
    """Services to call through the sidecar. Each gives a variable such as ORDERS_URL."""


class AppList(TypedDict):
    apps: list[App]
    """Apps in the order of their areas and names."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class AppSpec(TypedDict):
    before_release: NotRequired[HookSpec]
    """A command that runs once before each release, such as a database migration."""
    command: NotRequired[list[str]]
    """Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar."""
    env: NotRequired[dict[str, str]]
    """Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign."""
    files: NotRequired[dict[str, str]]
    """Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them."""
    handles: NotRequired[list[str]]
    """Message types that the app handles as a processor."""
    hosts: NotRequired[dict[str, str]]
    """The app runs on the hosts in its area or below it that have all of these labels."""
    package: NotRequired[dict[str, str]]
    """SHA-256 of an uploaded package by platform, such as linux/amd64, or any."""
    package_file: NotRequired[str]
    """If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar."""
    restart: NotRequired[RestartSpec]
    """Reasons for a restart, besides the end of the process."""
    service: NotRequired[ServiceSpec]
    """Registers the app in discovery."""
    stop: NotRequired[StopSpec]
    """How the processes are stopped."""
    update: NotRequired[UpdateSpec]
    """How releases are rolled out."""
    user: NotRequired[str]
    """User to run as, who may also call through the app's sidecar. Defaults to the agent's user."""
    uses: NotRequired[list[str]]
    """Services to call through the sidecar. Each gives a variable such as ORDERS_URL."""


class Applied(TypedDict):
    changes: list[JobChange]
    """Outcome for each submitted or deleted job, in request order."""
    more: NotRequired[bool]
    """Whether pruning reached its limit. Repeat the request to delete the rest."""
    revision: NotRequired[int]
    """Store revision of the change. 0 if nothing changed."""


class AppliedApp(TypedDict):
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    blocked: NotRequired[str]
    """Why the owner could not apply the app now. Its processes keep running, but it gets no new configuration or hosts."""
    changed: bool
    """False if the app had this definition already, or was kept."""
    current: NotRequired[int]
    """Number of the last completed release, which new hosts get."""
    failure: NotRequired[str]
    """Why the last release or restart failed. Absent once the app is changed again."""
    healthy: int
    """Number of online hosts on which it is healthy."""
    hosts: int
    """Number of hosts that the app selects."""
    instances: NotRequired[list[HostsInstance]]
    """State on each host. Not in lists."""
    kept: NotRequired[str]
    """With if_changed: why the app does not run this definition, and was left as it is."""
    latest: HostsRelease
    """The newest release."""
    name: str
    """Name of the app, which is also its name in discovery."""
    owner: NotRequired[str]
    """User with whose permissions the app acts. Absent if it was applied without authentication."""
    release: NotRequired[int]
    """Number of the release that has this definition."""
    revision: NotRequired[int]
    """Store revision of the last change, which includes the progress of a rollout."""
    rollout: NotRequired[Rollout]
    """The rollout that is under way."""
    state: Literal["rolling_out", "awaiting_promotion", "rolling_back", "running", "failed", "stopped"]
    """State of the app."""
    warning: NotRequired[str]
    """Always empty."""


class AppliedManifest(TypedDict):
    changes: list[ItemChange]
    """The items that change, in the order in which they do."""
    kept: NotRequired[list[KeptItem]]
    """What stays although the manifest does not list it, up to 1,000 entries. Complete only with prune, check or dry_run."""
    notes: NotRequired[list[str]]
    """What is left to do, such as secrets that have no value, and warnings that need no confirmation."""
    releases: NotRequired[list[ItemRelease]]
    """The release of each app of the manifest, in the same order."""
    revision: NotRequired[int]
    """Store revision after the change. Absent if nothing was written."""
    unchanged: int
    """Number of items that are already as described."""


class ApplyManifestRequest(TypedDict):
    alerts: NotRequired[list[AlertsRule]]
    """Alert rules."""
    apps: NotRequired[list[AppItem]]
    """Apps."""
    areas: NotRequired[list[WarehouseCreateRequest]]
    """Areas."""
    bindings: NotRequired[list[BindingItem]]
    """Bindings of topics to queues."""
    calendars: NotRequired[list[CalendarItem]]
    """Calendars of jobs."""
    check: NotRequired[bool]
    """Like dry_run, but the permission to read an item suffices. The secrets of an item that the caller may not set are not compared."""
    config: NotRequired[list[ConfigItem]]
    """Published configuration items."""
    config_groups: NotRequired[list[ConfigGroupItem]]
    """Settings of configuration groups."""
    confirmed: NotRequired[list[str]]
    """Like force, for single items, each as LIST/NAME of a dry run's change."""
    dry_run: NotRequired[bool]
    """Return the changes without making them."""
    force: NotRequired[bool]
    """Also make the changes that have a warning, because they destroy something that no manifest restores, such as messages or keys."""
    generators: NotRequired[list[CreateRequest]]
    """ID generators."""
    instances: NotRequired[list[InstanceItem]]
    """Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard."""
    jobs: NotRequired[list[NamedSpec]]
    """Jobs."""
    limits: NotRequired[list[LimitItem]]
    """Concurrency limits of jobs."""
    pipelines: NotRequired[list[PipelineItem]]
    """Pipelines."""
    policies: NotRequired[list[PolicyItem]]
    """Policies of queues and exchanges."""
    prune: NotRequired[bool]
    """Delete the items that this set applied earlier, and that no set lists any more."""
    queues: NotRequired[list[QueueItem]]
    """Queues."""
    quotas: NotRequired[list[QuotaItem]]
    """Quotas of key prefixes."""
    redeploy: NotRequired[bool]
    """Also start a release for an unchanged app whose release has failed or was rolled back, as applying the app alone does."""
    repository: NotRequired[str]
    """With source: the repository that holds that path. Pruning what came from another needs force."""
    roles: NotRequired[list[RoleItem]]
    """Roles."""
    sampling: NotRequired[list[SamplingItem]]
    """Sampling rates of traces."""
    scopes: NotRequired[list[ScopeItem]]
    """Scopes, which select the area of a configuration client."""
    service_accounts: NotRequired[list[AccountItem]]
    """Service accounts, without their keys."""
    services: NotRequired[list[ServiceItem]]
    """Service definitions, without their instances."""
    set: NotRequired[str]
    """Name under which the cluster remembers the items, for pruning."""
    source: NotRequired[str]
    """Path from which the name of the set was derived, if it was. Pruning what came from another path needs force."""
    topics: NotRequired[list[TopicItem]]
    """Topics."""
    uploads: NotRequired[list[str]]
    """Hashes of the packages that a dry run takes as uploaded."""
    user_groups: NotRequired[list[UserGroupItem]]
    """Groups of users and service accounts."""
    users: NotRequired[list[UserItem]]
    """Users."""
    virtual_hosts: NotRequired[list[VirtualHostItem]]
    """Virtual hosts."""
    webhooks: NotRequired[list[WebhookItem]]
    """Webhooks of queues."""


class ApplyRequest(TypedDict):
    all: NotRequired[bool]
    """Let a prune without fields select all jobs."""
    dry_run: NotRequired[bool]
    """Report the changes without applying them."""
    jobs: list[NamedSpec]
    """Job definitions in any order. Maximum 1000."""
    prune: NotRequired[Choice]
    """Delete the jobs that match this selector and are not in the request, up to 1000 per request."""


class AppsApplyBody(TypedDict):
    before_release: NotRequired[HookSpec]
    """A command that runs once before each release, such as a database migration."""
    command: NotRequired[list[str]]
    """Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar."""
    env: NotRequired[dict[str, str]]
    """Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign."""
    files: NotRequired[dict[str, str]]
    """Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them."""
    handles: NotRequired[list[str]]
    """Message types that the app handles as a processor."""
    hosts: NotRequired[dict[str, str]]
    """The app runs on the hosts in its area or below it that have all of these labels."""
    package: NotRequired[dict[str, str]]
    """SHA-256 of an uploaded package by platform, such as linux/amd64, or any."""
    package_file: NotRequired[str]
    """If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar."""
    restart: NotRequired[RestartSpec]
    """Reasons for a restart, besides the end of the process."""
    service: NotRequired[ServiceSpec]
    """Registers the app in discovery."""
    stop: NotRequired[StopSpec]
    """How the processes are stopped."""
    update: NotRequired[UpdateSpec]
    """How releases are rolled out."""
    user: NotRequired[str]
    """User to run as, who may also call through the app's sidecar. Defaults to the agent's user."""
    uses: NotRequired[list[str]]
    """Services to call through the sidecar. Each gives a variable such as ORDERS_URL."""


class AppsRollbackBody(TypedDict):
    release: NotRequired[int]
    """Number of the release to return to. Defaults to the last completed one during a rollout, and else to the one that the current release replaced."""


class Area(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    created: NotRequired[str]
    """Creation time (RFC 3339)."""
    created_revision: int
    """Store revision at which the area was created. 0 for a root that was never changed."""
    description: NotRequired[str]
    """Free-text description."""
    name: str
    """Name of the area, unique in the tree."""
    parent: str
    """Parent area. Empty for the root."""
    revision: int
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change (RFC 3339)."""


class AreaList(TypedDict):
    areas: list[Area]
    """Areas, sorted by name."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    revision: int
    """Revision of the area tree."""


class AreasCreateBody(TypedDict):
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    parent: NotRequired[str]
    """Parent area. Defaults to the root area, default."""


class AreasUpdateBody(TypedDict):
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    parent: NotRequired[str]
    """New parent area."""


class Assignment(TypedDict):
    area: str
    """Area of the job."""
    attempt: int
    """Attempt number, starting at 1."""
    due: str
    """Scheduled time of the run."""
    input: NotRequired[str]
    """Worker input rendered from the job's definition."""
    job: str
    """Name of the job."""
    params: NotRequired[dict[str, str]]
    """Parameters of the run."""
    queue: str
    """Name of the worker queue."""
    run: str
    """ID of the run, including its shard."""
    shard: NotRequired[int]
    """Shard number, starting at 0."""
    shards: NotRequired[int]
    """Number of shards of the run."""
    start_within: NotRequired[str]
    """Time that is left to begin the run. If the poll was sent longer ago than this, or the run came from the stream, do not begin it, and poll again."""
    timeout: NotRequired[str]
    """Time that the attempt has left until its timeout. The worker must then stop it, even without contact to a server."""
    token: int
    """Fencing token, which increases with each attempt. Include it in the run's writes to other systems."""
    traceparent: NotRequired[str]
    """W3C traceparent with which the run was started, if the worker has set trace_context."""
    tracestate: NotRequired[str]
    """W3C tracestate that accompanies traceparent."""


class AttachRequest(TypedDict):
    name: NotRequired[str]
    """Name of this cluster among the parent's hosts. Defaults to cluster- and the start of its ID."""
    token: str
    """Enrolment token of the parent."""


class Attempt(TypedDict):
    member: NotRequired[str]
    """Consumer that received the message."""
    reason: NotRequired[str]
    """Reason why the delivery failed, as free text."""
    time: str
    """Time of the delivery."""


class Attention(TypedDict):
    filtered: NotRequired[bool]
    """True if alerts were omitted because the caller lacks permission to read their subjects."""
    notices: list[Notice]
    """Active alerts, most severe first."""


class Attribute(TypedDict):
    key: str
    """Name of the attribute."""
    value: str
    """Value as text. Arrays and maps are JSON, and bytes are base64."""


AuditLine = TypedDict("AuditLine", {  # noqa: RUF100, UP013
    "action": "str",
    "after": "NotRequired[str]",
    "before": "NotRequired[str]",
    "count": "NotRequired[int]",
    "detail": "NotRequired[str]",
    "door": "NotRequired[str]",
    "from": "NotRequired[str]",
    "key_revision": "NotRequired[int]",
    "kind": "str",
    "name": "NotRequired[str]",
    "node": "NotRequired[str]",
    "number": "int",
    "refused": "NotRequired[str]",
    "request_id": "NotRequired[str]",
    "revision": "int",
    "text": "NotRequired[str]",
    "time": "str",
    "who": "str",
})


AuditVerdict = TypedDict("AuditVerdict", {  # noqa: RUF100, UP013
    "broken": "NotRequired[int]",
    "bytes": "int",
    "first": "NotRequired[int]",
    "head": "NotRequired[str]",
    "lines": "int",
    "node": "str",
    "ok": "bool",
    "reason": "NotRequired[str]",
    "since": "NotRequired[str]",
})


class AuthAccountSetBody(TypedDict):
    description: NotRequired[str]
    """Description of the account, up to 256 bytes."""
    disabled: NotRequired[bool]
    """Disable the account, which then has no permissions."""
    if_roles: NotRequired[list[str]]
    """Apply only if the account has exactly these roles, in the order of a response."""
    networks: NotRequired[list[str]]
    """Networks and addresses from which the account may connect; a leading ! denies one. An empty list allows all."""
    roles: NotRequired[list[str]]
    """Complete list of the account's roles."""


class AuthCertificateCreateBody(TypedDict):
    request: str
    """PEM certificate signing request for an ECDSA P-256 key. Everything in it except the public key is ignored."""
    ttl: NotRequired[Duration]
    """Validity period of the certificate, at most one year. Default: 90 days. For a user who logs in through single sign-on, the default and the maximum are 30 days."""


class AuthGroupSetBody(TypedDict):
    add: NotRequired[list[str]]
    """Members to add; other members are unchanged."""
    description: NotRequired[str]
    """Description of the group, up to 256 bytes."""
    if_roles: NotRequired[list[str]]
    """Apply only if the group has exactly these roles, in the order of a response."""
    members: NotRequired[list[str]]
    """Complete list of members, up to 10,000: users, and service accounts as service/NAME."""
    remove: NotRequired[list[str]]
    """Members to remove; other members are unchanged."""
    roles: NotRequired[list[str]]
    """Complete list of the group's roles."""


class AuthKeyCreateBody(TypedDict):
    ttl: NotRequired[Duration]
    """Lifetime of the key. Default: no expiry."""


class AuthRoleSetBody(TypedDict):
    description: NotRequired[str]
    """Description of the role, up to 256 bytes."""
    if_rules: NotRequired[list[str]]
    """Apply only if the role has exactly these rules, in the order of a response."""
    rules: list[str]
    """The role's rules, such as allow read,write key/app/*"""


class AuthTokenRevokeBody(TypedDict):
    cascade: NotRequired[bool]
    """Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already."""
    keep_created: NotRequired[bool]
    """Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."""


class AuthUserSetBody(TypedDict):
    description: NotRequired[str]
    """Description of the user, up to 256 bytes."""
    disabled: NotRequired[bool]
    """Disable the user, who then has no permissions."""
    if_roles: NotRequired[list[str]]
    """Apply only if the user has exactly these roles, in the order of a response."""
    networks: NotRequired[list[str]]
    """Networks and addresses from which the user may connect; a leading ! denies one. An empty list allows all."""
    password: NotRequired[str]
    """New password; \"\" removes it, so that the user can authenticate only with tokens."""
    roles: NotRequired[list[str]]
    """Complete list of the user's roles. root, system:operator, system:reader and system:runtime are built in."""


Authority = TypedDict("Authority", {  # noqa: RUF100, UP013
    "by_hand": "NotRequired[bool]",
    "certificate": "str",
    "from": "str",
    "leaves": "NotRequired[str]",
    "pin": "str",
    "signs": "bool",
    "subject": "str",
    "until": "str",
})


class Backfill(TypedDict):
    runs: NotRequired[list[str]]
    """Runs started for the scheduled times."""
    times: list[DueTime]
    """Scheduled times in the period, at most 1000. They run one at a time unless the job allows concurrent runs."""


class BackupMessage(TypedDict):
    message: NotRequired[str]
    """Key, headers and body, in base64. A dry run needs none."""
    record: NotRequired[str]
    """ID, topic, times and delivery history, in base64."""


class BackupStatus(TypedDict):
    checked_at: NotRequired[str]
    """Every object that the periods need was in the store at this time or later."""
    cluster_id: str
    """ID under which the cluster's backups are stored."""
    continuous: bool
    """Whether the log is uploaded between full backups."""
    dir: str
    """The node's backup.dir; empty if none is configured."""
    error: NotRequired[str]
    """Why the last upload or backup failed."""
    event_log_gaps: NotRequired[list[EventLogGap]]
    """Parts of the periods in which an event log may be restored without some of its messages; at most 20, oldest first."""
    event_logs: NotRequired[EventLogStatus]
    """How complete the uploaded event logs are; absent unless the node uploads them."""
    failures: NotRequired[list[Failure]]
    """Steps of the upload whose last attempt failed."""
    fork: NotRequired[str]
    """Describes the objects that a copy of a server has uploaded under the same cluster ID."""
    gap: bool
    """Whether the uploaded log lacks entries, so that its end can be restored only after the next full backup."""
    key: NotRequired[str]
    """ID of the cluster key that encrypts new uploads."""
    lag: str
    """How long the upload of the log has been behind; 0s while it keeps up."""
    last_full: NotRequired[str]
    """Time of the last successful full backup."""
    lost: NotRequired[str]
    """Which uploaded objects are missing or unusable, and have not expired yet."""
    node: str
    """ID of the responding node."""
    periods: list[Period]
    """Periods that can be restored from the URL, or else the backups in the directory; at most one for each retained full backup, oldest first. Empty while the store cannot be listed."""
    site: Literal["active", "held", "handing_over", "handed_over", "replaced"]
    """Mode of the cluster. A held cluster takes no backups."""
    streams: NotRequired[StreamAges]
    """How old the JetStream streams are in a restore of the newest moment; absent while no backup is known."""
    uploaded_index: int
    """Index of the last uploaded log entry."""
    url: str
    """The node's backup.url; empty if none is configured."""


class Backups(TypedDict):
    dir: str
    """The node's backup directory (backup.dir); empty if none is configured."""
    error: NotRequired[str]
    """Why the last backup failed or is incomplete; absent if it succeeded."""
    files: list[File]
    """Backups in the directory, newest first."""
    next: NotRequired[str]
    """Time of this node's next backup; absent if another node writes backups or none is scheduled."""
    node: str
    """ID of the responding node."""
    writer: NotRequired[str]
    """ID of the node that writes the scheduled backups: backup.node, or else the leader. Only its list shows their result. Absent while no leader is known."""


class BadRecord(TypedDict):
    event: str
    """The record before the steps, as the JSON text of a CloudEvent. Only its first 64 KiB are kept."""
    fingerprint: str
    """Hash of the record's ID and data."""
    size: int
    """Bytes of the whole event."""
    stage: Literal["source", "steps", "sink"]
    """Part of the pipeline that rejected the record."""


class BegunTask(TypedDict):
    task: str
    """Task ID. Get its status at /v1/system/tasks/{task}."""


class Binding(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    amqp: NotRequired[AMQPBinding]
    """In responses: set if the binding matches by the rules of AMQP."""
    destination: NotRequired[str]
    """Topic that receives the messages in place of a queue. Only AMQP clients create such bindings."""
    headers: NotRequired[dict[str, str]]
    """Headers that a message must also have."""
    id: NotRequired[str]
    """In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match."""
    key: NotRequired[str]
    """Pattern that the routing key must match, such as order.* or order.>. Empty matches every key."""
    match: NotRequired[Literal["all", "any"]]
    """Whether a message must match all of the headers or any of them. Default all."""
    queue: str
    """Name of the queue."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    topic: str
    """Name of the topic."""
    updated: NotRequired[str]
    """Time of the last change."""


class BindingItem(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    amqp: NotRequired[AMQPBinding]
    """In responses: set if the binding matches by the rules of AMQP."""
    destination: NotRequired[str]
    """Topic that receives the messages in place of a queue. Only AMQP clients create such bindings."""
    headers: NotRequired[dict[str, str]]
    """Headers that a message must also have."""
    id: NotRequired[str]
    """In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match."""
    key: NotRequired[str]
    """Pattern that the routing key must match, such as order.* or order.>. Empty matches every key."""
    match: NotRequired[Literal["all", "any"]]
    """Whether a message must match all of the headers or any of them. Default all."""
    name: NotRequired[str]
    """Label for the reader of the manifest. It is not stored."""
    queue: str
    """Name of the queue."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    topic: str
    """Name of the topic."""
    updated: NotRequired[str]
    """Time of the last change."""


class BindingList(TypedDict):
    bindings: list[Binding]
    """Bindings, sorted by topic and queue."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""


class BriefKey(TypedDict):
    key: str
    """Name of the key."""
    key_base64: NotRequired[str]
    """Key in base64, if it is not valid UTF-8."""
    mod_revision: int
    """Revision at which the key was last changed."""
    value: NotRequired[str]
    """Value in base64. Omitted with keys_only."""


class Calendar(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    calendar: str
    """Name of the calendar."""
    days: list[str]
    """Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15)."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the calendar is at this revision. 0 requires that there is none."""
    new: NotRequired[bool]
    """Fail if the calendar already exists."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change."""


class CalendarItem(TypedDict):
    days: list[str]
    """Dates (2027-12-24), annual dates (12-25), weekdays (sat), or ranges of these."""
    description: NotRequired[str]
    """Free-text description."""
    name: str
    """Name of the calendar."""


class CalendarList(TypedDict):
    calendars: list[Calendar]
    """Calendars, sorted by name."""


Call = TypedDict("Call", {  # noqa: RUF100, UP013
    "count": "int",
    "errors": "int",
    "from": "str",
    "to": "str",
})


class CallAnswer(TypedDict):
    answers: list[MqAnswer]
    """Replies in order of arrival."""


class Certificate(TypedDict):
    certificate: str
    """The certificate, PEM-encoded."""
    until: str
    """When the certificate expires."""
    user: str
    """User that the certificate identifies."""


class Change(TypedDict):
    areas: NotRequired[list[Area]]
    """Areas that were created, moved or updated."""
    changed: bool
    """False only if a long poll expired without a change."""
    deleted: NotRequired[list[str]]
    """Names of deleted areas."""
    full: NotRequired[bool]
    """True if areas contains the whole tree rather than a change."""
    revision: int
    """Revision of the area tree after this change."""


class Changed(TypedDict):
    revision: int
    """Revision of the key-value store."""


class Check(TypedDict):
    body: NotRequired[str]
    """Request body of an http check."""
    failures: NotRequired[int]
    """Consecutive failures after which the check is critical. Default: 3."""
    follow_redirects: NotRequired[bool]
    """Follow up to 10 redirects in an http check. Ephemeral instances only."""
    headers: NotRequired[dict[str, list[str]]]
    """Request headers of an http check."""
    initial: NotRequired[Literal["passing", "warning", "critical"]]
    """Status before the first result. Default: passing for ttl checks and persistent instances, otherwise critical."""
    interval: NotRequired[str]
    """Interval between checks, or the time within which a ttl check must be reported. Default: 10s."""
    localhost: NotRequired[str]
    """Host to connect to when the target or a redirect names localhost or a loopback address. Default: the node that runs the check. Ephemeral instances only."""
    method: NotRequired[str]
    """Request method of an http check. Default: GET."""
    name: NotRequired[str]
    """Check name, unique within the instance. Default: the check type."""
    passes: NotRequired[int]
    """Consecutive successes after which the check is passing. Default: 1."""
    remove_after: NotRequired[str]
    """How long the check may be critical before the instance is removed. Default: never removed."""
    secret_headers: NotRequired[list[str]]
    """Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."""
    target: NotRequired[str]
    """What to check: a URL for http, or host:port for tcp and grpc (grpc may add /SERVICE). Default: the instance's address and port."""
    timeout: NotRequired[str]
    """Timeout of one check. Default: 5s, or the interval if that is shorter."""
    tls: NotRequired[bool]
    """Use TLS in a tcp or grpc check. Ephemeral instances only."""
    tls_server_name: NotRequired[str]
    """Name to send and to verify in the TLS handshake. Default: the host of the target. Ephemeral instances only."""
    tls_verify: NotRequired[bool]
    """Verify the target's TLS certificate. Default: true."""
    type: Literal["http", "tcp", "grpc", "ttl", "static"]
    """Check type. http: a 2xx status passes and 429 warns. tcp: a connection succeeds. grpc: the gRPC health service. ttl: the instance reports its own status. static: the check of a persistent instance keeps its initial status."""
    undamped: NotRequired[bool]
    """Disable flap damping, so that a flapping check needs no extra successes to pass. Ephemeral instances only."""
    warn_after: NotRequired[int]
    """Consecutive failures after which the check is in warning, until it becomes critical. Default: never. Ephemeral instances only."""


class CheckResult(TypedDict):
    body: NotRequired[str]
    """Request body of an http check."""
    failures: NotRequired[int]
    """Consecutive failures after which the check is critical. Default: 3."""
    follow_redirects: NotRequired[bool]
    """Follow up to 10 redirects in an http check. Ephemeral instances only."""
    headers: NotRequired[dict[str, list[str]]]
    """Request headers of an http check."""
    initial: NotRequired[Literal["passing", "warning", "critical"]]
    """Status before the first result. Default: passing for ttl checks and persistent instances, otherwise critical."""
    interval: NotRequired[str]
    """Interval between checks, or the time within which a ttl check must be reported. Default: 10s."""
    localhost: NotRequired[str]
    """Host to connect to when the target or a redirect names localhost or a loopback address. Default: the node that runs the check. Ephemeral instances only."""
    method: NotRequired[str]
    """Request method of an http check. Default: GET."""
    name: NotRequired[str]
    """Check name, unique within the instance. Default: the check type."""
    node: NotRequired[str]
    """Node that runs the check."""
    output: NotRequired[str]
    """Latest output of the check, up to 8 KiB."""
    passes: NotRequired[int]
    """Consecutive successes after which the check is passing. Default: 1."""
    remove_after: NotRequired[str]
    """How long the check may be critical before the instance is removed. Default: never removed."""
    secret_headers: NotRequired[list[str]]
    """Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."""
    since: NotRequired[str]
    """When the status last changed."""
    status: Literal["passing", "warning", "critical"]
    """Status of the check."""
    target: NotRequired[str]
    """What to check: a URL for http, or host:port for tcp and grpc (grpc may add /SERVICE). Default: the instance's address and port."""
    timeout: NotRequired[str]
    """Timeout of one check. Default: 5s, or the interval if that is shorter."""
    tls: NotRequired[bool]
    """Use TLS in a tcp or grpc check. Ephemeral instances only."""
    tls_server_name: NotRequired[str]
    """Name to send and to verify in the TLS handshake. Default: the host of the target. Ephemeral instances only."""
    tls_verify: NotRequired[bool]
    """Verify the target's TLS certificate. Default: true."""
    type: Literal["http", "tcp", "grpc", "ttl", "static"]
    """Check type. http: a 2xx status passes and 429 warns. tcp: a connection succeeds. grpc: the gRPC health service. ttl: the instance reports its own status. static: the check of a persistent instance keeps its initial status."""
    undamped: NotRequired[bool]
    """Disable flap damping, so that a flapping check needs no extra successes to pass. Ephemeral instances only."""
    warn_after: NotRequired[int]
    """Consecutive failures after which the check is in warning, until it becomes critical. Default: never. Ephemeral instances only."""


class CheckSpec(TypedDict):
    command: NotRequired[list[str]]
    """Program and arguments that must exit with status 0. It runs with the app's user, directory and environment."""
    host: NotRequired[str]
    """Host header and TLS server name. The check still connects to the app's own port."""
    http: NotRequired[str]
    """Path that must respond with a 2xx status. By default the port must accept a connection."""
    https: NotRequired[str]
    """Like http, but over TLS. The certificate is not verified."""
    interval: NotRequired[str]
    """Time between checks, 100ms to 1h. Defaults to 5s."""
    timeout: NotRequired[str]
    """Time limit of a check, 100ms to 1m. Defaults to 2s."""


class Checked(TypedDict):
    problems: list[PipelinesProblem]
    """What to fix. Empty if the pipeline can run."""
    runtime: str
    """Name of the runtime that connected."""


class Choice(TypedDict):
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""


class Claim(TypedDict):
    held: bool
    """Whether the caller holds the lock or leads the election."""
    holder: str
    """Name of the current holder. Empty if there is none."""
    lease: NotRequired[str]
    """Lease of the caller's claim, which the caller must keep alive. Absent if the claim was withdrawn along with its server-granted lease. In a read, the holder's lease."""
    own_token: NotRequired[int]
    """Fencing token of the caller's claim, whether held or waiting."""
    revision: int
    """Revision of the key-value store."""
    since: NotRequired[str]
    token: int
    """Fencing token of the current holder. 0 if there is none."""
    waiting: list[str]
    """Clients queued behind the holder."""


class ClaimList(TypedDict):
    claims: list[NamedClaim]
    """Locks or elections that are currently held."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class Client(TypedDict):
    address: str
    """Client address, without a port for an HTTP client."""
    connection_name: NotRequired[str]
    """Name that an AMQP client has given its connection, up to 256 bytes."""
    connections: NotRequired[int]
    """Open connections of an HTTP client. Absent for an entry that is one connection."""
    door: str
    """Listener of the connection: native, http, etcd, consul, grpc, nats, amqp or amqp-management."""
    name: str
    """User name, or anonymous."""
    node: str
    """Node to which the client is connected."""
    since: str
    """When the client connected."""
    vhost: NotRequired[str]
    """Virtual host that an AMQP connection has opened."""
    waiting: NotRequired[int]
    """Long polls, event streams and blocking queries of an HTTP client."""


class ClientList(TypedDict):
    clients: list[Client]
    """Clients, up to 1,000 per node and listener unless all is set."""
    refused: list[RefusedClient]
    """Temporarily blocked clients."""
    truncated: NotRequired[bool]
    """True if clients were left out. The parameter all lists them."""


class CloneRequest(TypedDict):
    comment: NotRequired[str]
    """Reason for the change."""
    draft: NotRequired[bool]
    """Save the items as drafts instead of publishing them."""
    dry_run: NotRequired[bool]
    """Report the changes without applying them."""
    force: NotRequired[bool]
    """Copy even if that replaces another user's draft or breaks a reference. This is audited."""
    from_area: str
    """Area to copy from."""
    from_group: str
    """Group to copy from."""
    if_exists: NotRequired[Literal["fail", "skip", "overwrite"]]
    """Action for items that already exist: fail (default), skip or overwrite."""
    keys: NotRequired[list[str]]
    """Copy only these keys. Omit the field to copy all; an empty list is rejected."""
    to_area: str
    """Area to copy to."""
    to_group: NotRequired[str]
    """Group to copy to. Defaults to from_group."""


class Cluster(TypedDict):
    cluster_id: str
    cluster_version: int
    hashes: NotRequired[HashReport]
    leader_id: str
    nodes: list[Node]
    pending_version: NotRequired[int]
    """Cluster version that finalizing the upgrade would enable; absent if no upgrade waits for that."""
    quorum: Quorum
    seen_from: str
    site: NotRequired[Literal["active", "held", "handing_over", "handed_over", "replaced"]]
    """Mode of the cluster. held: a restored copy that does not act on other systems. The last three reject clients."""
    streams: NotRequired[Streams]
    term: int


class Command(TypedDict):
    actor: str
    """Who dispatched it."""
    all: NotRequired[bool]
    """Select all hosts."""
    area: NotRequired[str]
    """Select only hosts in this area or below it."""
    args: NotRequired[list[str]]
    """For the type command: its arguments. No shell interprets them."""
    assumed: NotRequired[int]
    """Number of hosts that are timed_out or lost because they have not reported. Their reports will replace these outcomes."""
    batch: NotRequired[str]
    """Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel."""
    command: NotRequired[str]
    """For the type command: a name from the host's allow-list."""
    created: str
    """When it was dispatched."""
    deep: NotRequired[bool]
    """Also pass the command and the labels down to attached clusters."""
    expire: NotRequired[str]
    """How long to wait for offline hosts, up to 72h. By default they fail at once."""
    finished: NotRequired[str]
    """When the last host got its outcome. Absent until then."""
    hosts: NotRequired[list[str]]
    """Select these hosts."""
    id: str
    """ID of the command."""
    input: NotRequired[str]
    """For a processor: the message body."""
    labels: NotRequired[dict[str, str]]
    """Select the hosts that have all of these labels."""
    max_failed: NotRequired[int]
    """Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run."""
    outcomes: dict[str, int]
    """Number of hosts by outcome, so far."""
    timeout: NotRequired[str]
    """Time limit on each host, 1s to 24h. Defaults to 1m."""
    total: int
    """Number of selected hosts."""
    type: NotRequired[str]
    """Message type of a processor. Defaults to command."""


class CommandList(TypedDict):
    commands: list[Command]
    """Commands, newest first, without their input."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class CommandTarget(TypedDict):
    args: NotRequired[list[str]]
    """Command-line arguments; each is a template."""
    dir: NotRequired[str]
    """Working directory of the program."""
    env: NotRequired[dict[str, str]]
    """Environment variables in addition to PATH; the values are templates. Sensitive variables, such as DB_PASSWORD, are hidden like sensitive headers."""
    program: str
    """Path of the program, exactly as listed in scheduling.commands."""
    secret_env: NotRequired[list[str]]
    """Names of further variables whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."""
    stdin: NotRequired[str]
    """Template of the program's standard input."""


class CompactRequest(TypedDict):
    revision: int
    """Oldest revision that remains readable."""


class Compacted(TypedDict):
    compact_revision: int
    """Compaction revision. Reads at older revisions are rejected."""


class CompareDefinitionsRequest(TypedDict):
    definitions: NotRequired[list[Definition]]
    """Definitions to compare."""
    usage: NotRequired[bool]
    """Also find out which of the stored objects are in use."""


class Compared(TypedDict):
    key: str
    """Configuration key."""
    left_hash: NotRequired[str]
    """Hash of the left content."""
    right_hash: NotRequired[str]
    """Hash of the right content."""
    status: Literal["same", "differs", "left", "right"]
    """Result of the comparison: same, differs, left (only on the left) or right (only on the right)."""
    unified: NotRequired[str]
    """Differences in unified diff format."""


class Comparison(TypedDict):
    keys: list[Compared]
    """Result for each key."""
    same: bool
    """Whether the two sides are identical."""


Condition = TypedDict("Condition", {  # noqa: RUF100, UP013
    "all": "NotRequired[bool]",
    "end": "NotRequired[str]",
    "is": "NotRequired[Literal['equal', 'not_equal', 'greater', 'less']]",
    "key": "NotRequired[str]",
    "lease": "NotRequired[str]",
    "number": "NotRequired[int]",
    "prefix": "NotRequired[str]",
    "start": "NotRequired[str]",
    "target": "Literal['version', 'create_revision', 'mod_revision', 'value', 'lease']",
    "text": "NotRequired[str]",
    "value": "NotRequired[str]",
})


class ConfigDraftBody(TypedDict):
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: str
    """Content of the draft."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    force: NotRequired[bool]
    """Replace the draft even if it is another user's. This is audited. Not allowed in a transaction."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


class ConfigDraftDeletionBody(TypedDict):
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""


class ConfigGrayBody(TypedDict):
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: NotRequired[str]
    """Content of the canary release. Required for a new one."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    draft: NotRequired[bool]
    """Move the item's draft into the canary release, instead of sending content."""
    force: NotRequired[bool]
    """Start or widen the canary release even if its content is stale, or if it breaks a reference. This is audited. Not allowed in a transaction."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first. Defaults to 0 for a new canary release."""
    rule: NotRequired[Rule]
    """Rule that selects the clients. Required for a new canary release."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


class ConfigGroupItem(TypedDict):
    description: NotRequired[str]
    """Free-text description."""
    name: str
    """Name of the group."""
    quotes: NotRequired[list[str]]
    """Groups to include."""
    review: NotRequired[bool]
    """Require that a second user publishes each change. Without this field, the group keeps its setting."""


class ConfigGroupPutBody(TypedDict):
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    description: NotRequired[str]
    """Free-text description."""
    quotes: NotRequired[list[str]]
    """Groups to include. A key that this group lacks is taken from the first included group that has it."""
    review: NotRequired[bool]
    """Require that a change is published by a user other than its last author. If omitted, the group keeps its setting."""
    warnings: NotRequired[list[str]]
    """In the response to a change: what keeps the group's changes from being published."""


class ConfigItem(TypedDict):
    area: NotRequired[str]
    """Area of the item, if group is set. Default: the area named default."""
    comment: NotRequired[str]
    """Comment of the release, if the content changes."""
    content: NotRequired[str]
    """Content to publish. For a secret, (hidden) keeps the stored one."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the current one, or else to that of the key's extension."""
    description: NotRequired[str]
    """Free-text description."""
    group: NotRequired[str]
    """Configuration group, such as an application name."""
    key: NotRequired[str]
    """Key of the item, in place of name."""
    name: NotRequired[str]
    """AREA/GROUP/KEY, or only the key if group is set."""
    read_only: NotRequired[bool]
    """Reject changes of the content, except by a manifest."""
    schema: NotRequired[str]
    """JSON Schema, as text, that the content must match."""
    secret: NotRequired[bool]
    """Encrypt the content. Without this field, a secret stays one, and a new item is secret if it overrides a secret or replaces a deleted one."""


class ConfigPublishBody(TypedDict):
    at: NotRequired[str]
    """Schedule the release for this time (RFC 3339) instead of publishing immediately."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: NotRequired[str]
    """Content to publish instead of the draft."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    force: NotRequired[bool]
    """Publish even if that undoes a later release or breaks a reference. With at: schedule even a stale draft, and replace a scheduled release. This is audited. Not allowed in a transaction."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


class ConfigRollbackBody(TypedDict):
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    force: NotRequired[bool]
    """Publish even if that breaks a reference, or an item that refers to this one. This is audited. Not allowed in a transaction."""
    number: int
    """Number of the release to restore."""


class ConfigScopePutBody(TypedDict):
    area: str
    """Area assigned to matching clients."""
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first, then by name."""
    rule: Rule
    """Rule that selects the clients of the scope."""


class ConfigSettingsBody(TypedDict):
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    read_only: NotRequired[bool]
    """Reject all changes to the item's content."""
    schema: NotRequired[str]
    """JSON Schema, as text, that the content must match. An empty string removes the schema."""


class Consumer(TypedDict):
    addresses: NotRequired[list[str]]
    """Client addresses of the consumer, where known. Maximum 10."""
    amqp: NotRequired[int]
    """Number of AMQP consumers with this name."""
    clients: NotRequired[list[ConsumerClient]]
    """The individual consumers with this name. One that has left is absent, even if its messages are still unacknowledged."""
    group: str
    """Consumer group. Empty for the default group."""
    name: str
    """Name that the consumer sends as member. Empty for consumers without a name."""
    nodes: NotRequired[list[str]]
    """Nodes to which the consumer is connected."""
    unacknowledged: int
    """Messages that the consumer has received and not yet acknowledged."""
    waiting: int
    """Receive requests that are waiting for messages."""


class ConsumerClient(TypedDict):
    address: NotRequired[str]
    """Remote address of the client, or the host of a webhook. Absent if the consumer runs in the server's process, or the address is unknown."""
    node: str
    """Node to which the client is connected. Empty if unknown."""
    protocol: str
    """Protocol: http (REST and the Python and TypeScript SDKs), native (the Go SDK and the CLI), grpc, amqp, mqtt, nats, webhook or pipeline."""
    unacknowledged: int
    """Messages that this client has received and not yet acknowledged."""


class ConsumerList(TypedDict):
    consumers: list[Consumer]
    """Consumers, sorted by group and name. Maximum 1,000."""
    truncated: NotRequired[bool]
    """The list is incomplete: there are more than 1,000 consumers and all is not set, or more than 100,000 unacknowledged messages."""
    unreachable: NotRequired[list[str]]
    """Nodes that did not respond. Their idle consumers are missing from the list."""


class Content(TypedDict):
    escapes: NotRequired[bool]
    """Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are."""
    filters: NotRequired[bool]
    """Whether the content has references that end in |json. In a content without this flag, they are text."""
    hash: str
    """SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one."""
    references: NotRequired[bool]
    """Whether the content references other items."""
    secret: NotRequired[bool]
    """Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets."""
    size: int
    """Size of the content, in bytes."""
    type: str
    """Content type: text, json, yaml, toml or properties."""


ContentPart = TypedDict("ContentPart", {  # noqa: RUF100, UP013
    "bytes": "int",
    "from": "NotRequired[str]",
    "next": "NotRequired[str]",
})


class Copied(TypedDict):
    copied: int
    """Number of keys written."""
    existing: int
    """Number of destination keys that already existed and were skipped or replaced."""
    existing_keys: NotRequired[list[str]]
    """Dry run only: the first destination keys that already exist."""
    keys: NotRequired[list[str]]
    """Dry run only: the first destination keys."""
    revision: int
    """Revision of the key-value store that the response reflects."""
    stale: NotRequired[Lag]
    store_revision: int
    """Global store revision, shared by all services."""


CopyRequest = TypedDict("CopyRequest", {  # noqa: RUF100, UP013
    "dry_run": "NotRequired[bool]",
    "from": "str",
    "if_exists": "NotRequired[Literal['refuse', 'skip', 'replace']]",
    "if_unchanged_since": "NotRequired[int]",
    "move": "NotRequired[bool]",
    "to": "str",
})


class CountBody(TypedDict):
    count: NotRequired[int]
    """Number of IDs; equivalent to the query parameter count."""


class Counts(TypedDict):
    errors: int
    """Bad records: sent to on_error, skipped, or blocking the pipeline."""
    filtered: int
    """Records that steps dropped."""
    looped: NotRequired[int]
    """Unchanged records that were dropped because they would have returned to a topic or queue that they had passed."""
    read: int
    """Records read from the source."""
    written: int
    """Records written to the sink."""


class CreateRequest(TypedDict):
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    kind: NotRequired[str]
    """Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind."""
    name: NotRequired[str]
    """Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them."""
    options: NotRequired[Options]
    """Options for the chosen kind."""


class CreateTokenRequest(TypedDict):
    name: NotRequired[str]
    """Label that describes the token's purpose."""
    rules: NotRequired[list[str]]
    """Rules that restrict the token, at least one. Default: all permissions of its user."""
    ttl: NotRequired[Duration]
    """Lifetime of the token. Default: no expiry. For a user who logs in through single sign-on, the default and the maximum are 30 days. It ends with the token or key that creates it, unless the caller is an administrator of the user and at most one of them uses single sign-on."""
    user: NotRequired[str]
    """User whose permissions the token has. Default: the caller."""


class Credential(TypedDict):
    secret: NotRequired[str]
    """Secret or configuration item that holds the text, as AREA/GROUP/KEY."""
    value: NotRequired[str]
    """The text itself. Responses show confidential parts as (hidden)."""


class DatabaseSink(TypedDict):
    table: NotRequired[str]
    """Table to write to. Defaults to the table that a change comes from."""
    tls: NotRequired[DatabaseTLS]
    """CA certificates and client certificate."""
    url: Credential
    """Connection URL."""


class DatabaseSource(TypedDict):
    exclude_columns: NotRequired[list[str]]
    """Columns to leave out, as TABLE.COLUMN or SCHEMA.TABLE.COLUMN, where * matches any characters."""
    exclude_tables: NotRequired[list[str]]
    """Tables that the patterns in tables leave out, as TABLE in any schema or SCHEMA.TABLE, where * matches any characters."""
    tables: list[str]
    """Tables to read, as TABLE or SCHEMA.TABLE, where * matches any characters. Each needs a primary key."""
    tls: NotRequired[DatabaseTLS]
    """CA certificates and client certificate."""
    url: Credential
    """Connection URL, such as postgres://user:password@host/database or mysql://user:password@host/database."""


class DatabaseTLS(TypedDict):
    ca: NotRequired[Credential]
    """CA certificates in PEM that the server's certificate is verified with."""
    cert: NotRequired[Credential]
    """Client certificate in PEM, followed by any intermediate certificates. Requires key."""
    key: NotRequired[Credential]
    """Private key of the client certificate in PEM, without a passphrase."""


class Death(TypedDict):
    reason: str
    """Reason why the message became a dead letter, as free text."""
    time: str
    """Time at which the message became a dead letter."""


class DecodeRequest(TypedDict):
    id: str
    """The ID to decode."""
    kind: NotRequired[str]
    """Kind of the ID, if no generator is named."""
    name: NotRequired[str]
    """Name of the generator that produced the ID."""
    options: NotRequired[Options]
    """Options for the kind, if no generator is named."""


class Decoded(TypedDict):
    kind: str
    parts: list[Part]
    time: NotRequired[str]
    warning: NotRequired[str]


class Defined(TypedDict):
    area: str
    """Area of the service."""
    balance: NotRequired[Literal["weighted", "round_robin", "least_busy", "hash"]]
    """Load-balancing hint for clients. Default: weighted."""
    check: NotRequired[Check]
    """Default health check for instances that register without one."""
    description: NotRequired[str]
    """Description of the service, up to 256 bytes."""
    name: str
    """Service name."""
    owner: NotRequired[str]
    """Person or team that owns the service."""
    protect: NotRequired[float]
    """Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."""
    revision: int
    """Store revision of the last change."""


class Definition(TypedDict):
    arguments: NotRequired[Any]
    """An object with the arguments as declared."""
    auto_delete: NotRequired[bool]
    """Whether the exchange or queue is deleted after its last use."""
    destination: NotRequired[str]
    """Destination of a binding."""
    durable: NotRequired[bool]
    """Whether the exchange or queue was declared durable."""
    internal: NotRequired[bool]
    """Whether the exchange receives messages only from other exchanges."""
    key: NotRequired[str]
    """Key of a binding."""
    kind: Literal["exchange", "queue", "binding"]
    """Kind of object."""
    name: str
    """Name of the exchange or queue, or the source exchange of a binding."""
    policy: NotRequired[Any]
    """An object with arguments that override the declared ones, and that a redeclaration does not repeat."""
    to_exchange: NotRequired[bool]
    """Whether the destination is an exchange instead of a queue."""
    type: NotRequired[str]
    """Type of an exchange."""


class DefinitionStatus(TypedDict):
    consumed: NotRequired[bool]
    """Whether a client has consumed from a queue, or polled it, since its import."""
    consumers: NotRequired[int]
    """Number of a queue's AMQP consumers."""
    free_bytes: NotRequired[int]
    """Size of the bodies that a queue's limits still allow, in bytes."""
    free_messages: NotRequired[int]
    """Number of messages that a queue's limits still allow."""
    in_use: NotRequired[bool]
    """Whether a client has declared or used the object, or messages depend on it. Only with usage."""
    reason: NotRequired[str]
    """Why the definition conflicts or is unsupported."""
    room: NotRequired[int]
    """Number of messages to import next into a queue, up to 256. That many of any size fit, except that a single one may be too large."""
    state: Literal["missing", "equal", "outdated", "conflicting", "unsupported"]
    """An outdated object has the same declaration, but not the same policy."""


class DefinitionsFile(TypedDict):
    definitions: Any
    """Content of the file."""
    omitted: NotRequired[int]
    """Number of topics, queues, bindings and queue settings that were not declared as in AMQP, and that the file cannot express."""


class DefinitionsImported(TypedDict):
    changed: int
    """Number of objects that were created or updated."""
    warnings: NotRequired[list[str]]
    """What was left out or has another effect than in RabbitMQ."""


class DeleteAnswer(TypedDict):
    deleted: int
    """Number of keys deleted."""
    prev: NotRequired[list[Key]]
    """Deleted keys, if requested."""


class DeleteOperation(TypedDict):
    all: NotRequired[bool]
    """Select all keys."""
    end: NotRequired[str]
    """End of the range (exclusive). Requires start."""
    key: NotRequired[str]
    """Select a single key."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    prev: NotRequired[bool]
    """Return the deleted keys."""
    start: NotRequired[str]
    """First key of the range (inclusive)."""


class Deleted(TypedDict):
    revision: int
    """Store revision of the deletion."""
    warning: NotRequired[str]
    """Configuration items whose references to the area now reach clients as text."""


class DeletedKey(TypedDict):
    deleted: bool
    """Whether the key existed."""
    key: str
    """Name of the key."""
    prev_revision: int
    """Mod revision of the deleted version. 0 if the key did not exist."""
    revision: int
    """Revision of the key-value store."""
    store_revision: int
    """Global store revision, shared by all services."""


class DeletedKeys(TypedDict):
    deleted: int
    """Number of keys deleted, or matched in a dry run."""
    keys: NotRequired[list[KeyVersion]]
    """Dry run only: the first 20 matching keys."""
    revision: int
    """Revision of the key-value store."""
    store_revision: int
    """Global store revision, shared by all services."""


class Demand(TypedDict):
    backlog: int
    """Messages that wait in their queues, including unacknowledged ones."""
    tasks: int
    """Tasks that have work."""


class Dependency(TypedDict):
    area: NotRequired[str]
    """Area of the upstream job. Defaults to this job's area."""
    job: str
    """Name of the upstream job."""
    on: NotRequired[Literal["success", "failure", "end"]]
    """Required outcome of the upstream job. Default success."""


class Deregistered(TypedDict):
    instances: int
    """Number of instances that were deregistered."""


class Device(TypedDict):
    device_code: str
    """Code to send when waiting for the login to complete."""
    interval: int
    """Interval at which the provider is polled, in seconds."""
    until: str
    """When the code expires."""
    user_code: str
    """Code that the user enters."""
    verification_uri: str
    """URL at which the user enters the code."""
    verification_uri_complete: NotRequired[str]
    """Verification URL with the user code included."""


class DeviceRequest(TypedDict):
    device_code: str
    """The device_code returned when the login started."""
    interval: NotRequired[int]
    """The interval that was last returned, in seconds. Default: 5. More than 60 is taken as 60."""


DeviceSession = TypedDict("DeviceSession", {  # noqa: RUF100, UP013
    "interval": "NotRequired[int]",
    "pending": "NotRequired[bool]",
    "return": "NotRequired[str]",
    "roles": "NotRequired[list[str]]",
    "token": "str",
    "until": "str",
    "user": "str",
})


Diff = TypedDict("Diff", {  # noqa: RUF100, UP013
    "equal": "bool",
    "from": "str",
    "to": "str",
    "unified": "str",
})


Difference = TypedDict("Difference", {  # noqa: RUF100, UP013
    "from": "NotRequired[Key]",
    "key": "str",
    "to": "NotRequired[Key]",
})


class Differences(TypedDict):
    differences: list[Difference]
    """Keys that differ, in byte order."""
    more: bool
    """Whether more differences exist. To continue, set start to just after the last key."""
    revision: int
    """Revision of the key-value store."""


class Disk(TypedDict):
    free_bytes: int
    full: bool
    reason: NotRequired[str]
    reserve_bytes: int


DiskItem = TypedDict("DiskItem", {  # noqa: RUF100, UP013
    "bytes": "int",
    "kind": "Literal['queue', 'topic', 'event_log', 'stream', 'keys', 'traces', 'packages', 'raft_log', 'free_pages', 'other', 'outside']",
    "name": "NotRequired[str]",
})


class DiskUsage(TypedDict):
    free_bytes: int
    """Free space on the file system, in bytes."""
    items: list[DiskItem]
    """What uses the disk, largest first."""
    node: str
    """ID of the node."""
    total_bytes: int
    """Size of the file system, in bytes."""


class DispatchRequest(TypedDict):
    all: NotRequired[bool]
    """Select all hosts."""
    area: NotRequired[str]
    """Select only hosts in this area or below it."""
    args: NotRequired[list[str]]
    """For the type command: its arguments. No shell interprets them."""
    batch: NotRequired[str]
    """Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel."""
    command: NotRequired[str]
    """For the type command: a name from the host's allow-list."""
    deep: NotRequired[bool]
    """Also pass the command and the labels down to attached clusters."""
    expire: NotRequired[Duration]
    """How long to wait for offline hosts, up to 72h. By default they fail at once."""
    hosts: NotRequired[list[str]]
    """Select these hosts."""
    input: NotRequired[str]
    """For a processor: the message body."""
    key: NotRequired[str]
    """Deduplication key. While the caller's command with this key is stored, it is returned and nothing runs again. Reusing the key for another message is rejected."""
    labels: NotRequired[dict[str, str]]
    """Select the hosts that have all of these labels."""
    max_failed: NotRequired[int]
    """Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run."""
    timeout: NotRequired[Duration]
    """Time limit on each host, 1s to 24h. Defaults to 1m."""
    type: NotRequired[str]
    """Message type of a processor. Defaults to command."""


class Done(TypedDict):
    leader_id: str


class DoneRun(TypedDict):
    outcome: NotRequired[Literal["succeeded", "failed", "killed", "timed_out", "lost"]]
    """Outcome of the run. Use killed if the worker was asked to cancel it, timed_out if it stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded."""
    output: NotRequired[str]
    """Output of the run. The run keeps the first 32 KiB; send more as log."""
    run: str
    """ID of the run."""
    status: NotRequired[int]
    """Exit status or a similar result code."""
    token: int
    """Fencing token of the attempt."""


class Draft(TypedDict):
    actor: str
    """Author of the change, as listener:principal."""
    base: int
    """Release that the draft is based on. 0 if there was none."""
    comment: NotRequired[str]
    """Reason for the change."""
    escapes: NotRequired[bool]
    """Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are."""
    filters: NotRequired[bool]
    """Whether the content has references that end in |json. In a content without this flag, they are text."""
    hash: str
    """SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one."""
    references: NotRequired[bool]
    """Whether the content references other items."""
    revision: int
    """Store revision of the change."""
    secret: NotRequired[bool]
    """Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets."""
    size: int
    """Size of the content, in bytes."""
    time: str
    """Time of the change (RFC 3339)."""
    type: str
    """Content type: text, json, yaml, toml or properties."""


class DraftList(TypedDict):
    drafts: list[WaitingDraft]
    """Drafts, sorted by area, group and key. Maximum 100."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class DraftOf(TypedDict):
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    revision: int
    """Expected revision of the item. A mismatch is rejected, so that unreviewed changes are never published."""


class Drops(TypedDict):
    by_reason: dict[str, int]
    """Number of dropped messages and dead letters for each reason that has occurred."""
    last: str
    """Time of the last drop."""
    last_reason: str
    """Reason for the last drop: queue_full, expired, dead_letters_off, dead_letter_limit, dead_letter_retention, dead_letter_unrouted, purged, cancelled, seek, replayed, stream_limit or filtered."""


class DueTime(TypedDict):
    at: str
    """Scheduled time, in the schedule's time zone."""
    moved: NotRequired[bool]
    """Whether a clock change shifted the time."""


class Edit(TypedDict):
    actor: NotRequired[str]
    """Who set the override, as listener:name."""
    area: str
    """Area of the service."""
    drain: NotRequired[bool]
    """Drain the instance: it gets no new requests and finishes those in progress."""
    id: str
    """Instance ID, or address:port."""
    metadata: NotRequired[dict[str, str]]
    """Metadata keys to set; an empty value removes the key."""
    offline: NotRequired[bool]
    """Take the instance offline, so that it gets no requests."""
    priority: NotRequired[int]
    """Failover priority: requests go only to the lowest number that has healthy instances. Default: 0."""
    reason: NotRequired[str]
    """Reason for the override."""
    revision: NotRequired[int]
    """Store revision of the override."""
    service: str
    """Service name."""
    updated: NotRequired[str]
    """When the override was set."""
    weight: NotRequired[float]
    """Weight that replaces the registered weight."""


class Effective(TypedDict):
    area: str
    """The requested area, or the area of the matching scope."""
    changed: bool
    """False if the client already has this hash. No values are returned in that case."""
    group: str
    """Name of the group."""
    hash: str
    """Hash of the effective configuration. It changes if and only if a value changes."""
    part: NotRequired[int]
    """In a multipart stream: the number of this message within the update, starting at 1."""
    parts: NotRequired[int]
    """In a multipart stream: the number of messages in the update."""
    revision: int
    """Store revision of the last change to any item, group, scope or area, whether or not it affected this client."""
    unseen: NotRequired[list[Unseen]]
    """With explain: keys that the client does not receive because they are hidden or not published for it."""
    values: NotRequired[list[Value]]
    """Values, sorted by key."""
    withheld: NotRequired[list[str]]
    """Secret keys that the caller has no permission to read."""


class Email(TypedDict):
    on: NotRequired[Literal["output", "failure", "always"]]
    """Runs to send. output (default): those that have any. failure: those that failed, timed out or were lost."""
    to: str
    """Up to 20 comma-separated addresses."""


class EnableRequest(TypedDict):
    password: NotRequired[str]
    """Password for user root, if that user does not exist yet."""


EventLogGap = TypedDict("EventLogGap", {  # noqa: RUF100, UP013
    "from": "str",
    "to": "str",
    "topic": "NotRequired[str]",
})


class EventLogStatus(TypedDict):
    behind: NotRequired[list[str]]
    """Topics of the event logs that are behind; at most 5."""
    error: NotRequired[str]
    """Why an event log cannot be read."""
    gap: bool
    """Whether an event log had messages or deletions that were not uploaded, and no full backup has followed yet."""
    lag: str
    """How far the slowest event log is behind; 0s while all keep up."""


class Exchange(TypedDict):
    arguments: NotRequired[Any]
    """An object with the arguments as declared."""
    auto_delete: NotRequired[bool]
    """Whether it is deleted with its last binding."""
    durable: NotRequired[bool]
    """Whether it was declared durable. Every exchange is replicated and survives restarts."""
    internal: NotRequired[bool]
    """Whether it receives messages only from other exchanges."""
    policy_name: NotRequired[str]
    """Name of the policy that applies to it."""
    type: str
    """Exchange type: direct, fanout, topic, headers or x-delayed-message."""


class ExplainRequest(TypedDict):
    rules: list[str]
    """Rules, such as allow read,write key/app/*"""


Explanation = TypedDict("Explanation", {  # noqa: RUF100, UP013
    "actions": "NotRequired[list[str]]",
    "area": "NotRequired[str]",
    "deny": "NotRequired[bool]",
    "end": "NotRequired[str]",
    "error": "NotRequired[str]",
    "from": "NotRequired[list[str]]",
    "kind": "NotRequired[str]",
    "match": "NotRequired[str]",
    "name": "NotRequired[str]",
    "via": "NotRequired[list[str]]",
    "warning": "NotRequired[str]",
})


class Explanations(TypedDict):
    rules: list[Explanation]
    """One item for each rule of the request."""


class ExportedManifest(TypedDict):
    manifest: ManifestManifest
    """The definitions, as the body of a request to apply them."""
    notes: NotRequired[list[str]]
    """What was left out, and why."""


class Facts(TypedDict):
    address: NotRequired[str]
    """Address under which the host's apps are registered in discovery."""
    agent_version: NotRequired[str]
    """Version of the agent."""
    arch: NotRequired[str]
    """Architecture, as Go names it: amd64, arm64."""
    cpus: NotRequired[int]
    """Number of logical processors."""
    distribution: NotRequired[str]
    """Name and version of the distribution."""
    hostname: NotRequired[str]
    """Name that the operating system reports."""
    kernel: NotRequired[str]
    """Kernel version."""
    memory_bytes: NotRequired[int]
    """Size of the main memory."""
    os: NotRequired[str]
    """Operating system, as Go names it: linux."""


class Failure(TypedDict):
    message: str
    """What failed, and why."""
    since: str
    """When the step began to fail."""
    step: str
    """The step, such as listing, log, full_backup, read_back, packages, pruning or promotion_marker."""


class Fence(TypedDict):
    batch: int
    """Number of the batch, above that of the one before. A retry has the same number."""
    position: NotRequired[str]
    """How far the source has been copied after this batch. By default the position stays."""
    system: str
    """Kind of source: etcd, consul, rabbitmq or nats."""
    token: int
    """Fencing token from the beginning of the migration."""


class FieldChange(TypedDict):
    after: NotRequired[str]
    """New value, in the same form."""
    before: NotRequired[str]
    """Old value as JSON, shortened if it is long. Absent if the field was not set."""
    path: str
    """Path of the field, such as target.http.url or steps[1].filter."""


class Figures(TypedDict):
    count: float
    """Estimated number of spans."""
    errors: float
    """Estimated number of failed spans."""
    p50: str
    """Median duration."""
    p95: str
    """95th percentile of the duration."""
    p99: str
    """99th percentile of the duration."""


File = TypedDict("File", {  # noqa: RUF100, UP013
    "bytes": "int",
    "error": "NotRequired[str]",
    "manifest": "Manifest",
    "name": "str",
})


class FileMove(TypedDict):
    settle: NotRequired[str]
    """How long a file must be unchanged before it is read, 1s to 1h. Default: 10s."""
    to: str
    """Directory for the files that have been read, relative to the runtime's directory and on the same file system."""


class FileSink(TypedDict):
    content: NotRequired[Literal["event", "data"]]
    """What a line holds: the whole CloudEvent with its id (the default), or only its data."""
    path: str
    """File to append to, relative to the runtime's directory."""


class FileSource(TypedDict):
    delimiter: NotRequired[str]
    """Field separator of CSV files. By default the header line decides."""
    exclude: NotRequired[list[str]]
    """Patterns of files to leave out. One without a slash is compared with a file's name, and any other with its path."""
    format: NotRequired[Literal["lines", "jsonl", "csv"]]
    """Format of the files. By default their extension decides."""
    move: NotRequired[FileMove]
    """Reads each file once it is complete, and moves it away after the commit of its last record."""
    multiline: NotRequired[Multiline]
    """Joins lines into one record, such as those of a stack trace."""
    path: str
    """File or glob pattern, relative to the runtime's directory."""


class Finalized(TypedDict):
    cluster_version: int
    """Cluster version now."""
    previous_version: int
    """Cluster version before the request."""


class FolderStep(TypedDict):
    events: NotRequired[list[KeyEvent]]
    """Changes after the requested revision."""
    existing: NotRequired[list[KeyVersion]]
    """Existing keys, if the request had no revision."""
    revision: int
    """Revision to pass in the next request."""


class Found(TypedDict):
    kind: str
    """Kind of the resource, such as keys."""
    link: str
    """Link to the resource's page."""
    name: str
    """Name of the resource."""
    snippet: NotRequired[str]
    """Excerpt of the content that contains the search terms."""
    where: NotRequired[str]
    """Location of the resource, if its name does not include it."""


class Generator(TypedDict):
    created: str
    """When the generator was created, in RFC 3339."""
    created_revision: int
    """Store revision at which the generator was created."""
    description: NotRequired[str]
    """Description of the generator."""
    element: int
    """Numeric identifier of the generator: durable, unique and never reused."""
    kind: str
    """Kind of IDs that the generator produces."""
    name: str
    """Generator name."""
    next: NotRequired[str]
    """Only when one generator with a counter is read: its next number. For a segment, the first number that no node or client has leased."""
    options: Options
    """The generator's options, with defaults filled in."""
    updated_revision: int
    """Store revision at which the generator was last changed."""
    warning: NotRequired[str]
    """Set if it waits after a restore, if its time bits run out within ten years, or if it has Sonyflake's split of bits. The response that creates it also warns of options that may surprise later."""


class GeneratorList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    generators: list[Generator]
    """Generators, sorted by name."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class GrantRequest(TypedDict):
    id: NotRequired[str]
    """Lease ID, from 1 to 9223372036854775807. If omitted, the server chooses one."""
    ttl: Duration
    """Time to live, from 1s to 9000000000s."""


class Graph(TypedDict):
    edges: list[GraphEdge]
    """Dependencies between the jobs."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    jobs: list[GraphJob]
    """Jobs that have dependencies or dependants, in topological order."""


GraphEdge = TypedDict("GraphEdge", {  # noqa: RUF100, UP013
    "from": "JobName",
    "met": "NotRequired[bool]",
    "on": "Literal['success', 'failure', 'end']",
    "to": "JobName",
})


class GraphJob(TypedDict):
    area: str
    """Name of the area."""
    name: str
    """Name of the job."""
    state: JobState
    """Current state of the job."""


class Gray(TypedDict):
    actor: str
    """Author of the change, as listener:principal."""
    comment: NotRequired[str]
    """Reason for the change."""
    escapes: NotRequired[bool]
    """Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are."""
    filters: NotRequired[bool]
    """Whether the content has references that end in |json. In a content without this flag, they are text."""
    hash: str
    """SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one."""
    name: str
    """Name of the canary (gray) release, unique within the item."""
    priority: int
    """Evaluation order: highest priority first, then by name."""
    references: NotRequired[bool]
    """Whether the content references other items."""
    revision: int
    """Store revision of the change."""
    rule: Rule
    """Rule that selects the clients of the canary release."""
    secret: NotRequired[bool]
    """Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets."""
    size: int
    """Size of the content, in bytes."""
    time: str
    """Time of the change (RFC 3339)."""
    type: str
    """Content type: text, json, yaml, toml or properties."""


class Group(TypedDict):
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    description: NotRequired[str]
    """Free-text description."""
    if_revision: NotRequired[int]
    """Apply only if the group's settings are at this revision. 0 requires that there are none."""
    name: str
    """Name of the group."""
    new: NotRequired[bool]
    """Fail if the group already has settings."""
    quotes: NotRequired[list[str]]
    """Groups to include. A key that this group lacks is taken from the first included group that has it."""
    review: NotRequired[bool]
    """Require that a change is published by a user other than its last author. If omitted, the group keeps its setting."""
    warnings: NotRequired[list[str]]
    """In the response to a change: what keeps the group's changes from being published."""


class GroupCount(TypedDict):
    areas: list[str]
    """Areas in which the group has items."""
    description: NotRequired[str]
    """Free-text description."""
    drafts: int
    """Number of items with a draft."""
    gray: int
    """Number of items with canary releases."""
    items: int
    """Number of items."""
    name: str
    """Name of the group."""
    quotes: NotRequired[list[str]]
    """Groups that this group includes."""
    review: NotRequired[bool]
    """Whether a change must be published by a user other than its author."""
    scheduled: int
    """Number of items with a scheduled release."""


class GroupList(TypedDict):
    groups: list[Group]
    """Groups that have settings."""


class HTTPSink(TypedDict):
    batch: NotRequired[bool]
    """Send each batch as one request in the CloudEvents batch format, instead of one request for each record."""
    concurrency: NotRequired[int]
    """Concurrent requests of each task, 1 (the default) to 64. Each key keeps its order."""
    headers: NotRequired[dict[str, Credential]]
    """Additional request headers."""
    rate: NotRequired[int]
    """Maximum requests per minute of the whole pipeline. Default 0 (no limit)."""
    secret: NotRequired[Credential]
    """Standard Webhooks signing key."""
    timeout: NotRequired[str]
    """Time limit of a request, 100ms to 10m. Defaults to 30s."""
    unordered: NotRequired[bool]
    """Also send records of one key concurrently. Requires a concurrency above 1."""
    url: Credential
    """URL to post to."""


class HTTPTarget(TypedDict):
    addresses: NotRequired[list[str]]
    """Addresses (host:port) that routing chooses from, replacing the host in url."""
    body: NotRequired[str]
    """Template of the request body. Defaults to the run's parameters as JSON."""
    contains: NotRequired[str]
    """Text that the response must contain."""
    headers: NotRequired[dict[str, str]]
    """Request headers; the values are templates. Responses show the values of sensitive headers, such as Authorization, X-Api-Key or Shop-Token, as (hidden); sending (hidden) keeps the stored value."""
    method: NotRequired[str]
    """HTTP method. Default POST."""
    redirects: NotRequired[int]
    """Maximum redirects to follow. Default 0: a redirect is treated as the final response."""
    secret: NotRequired[str]
    """Key for the signature in the webhook-signature header (standardwebhooks.com). Responses show it as (hidden); sending (hidden) keeps the stored key."""
    secret_headers: NotRequired[list[str]]
    """Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."""
    service: NotRequired[str]
    """Service to look up through discovery, in the job's area."""
    success: NotRequired[list[str]]
    """Status codes that count as success, such as 200 or 2xx. Default 2xx."""
    url: str
    """URL template. With service, use the service name as the host: http://orders/close."""


class HandoverRequest(TypedDict):
    force: NotRequired[bool]
    """With undo: serve again although the store cannot be reached. The standby must not be promoted."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    undo: NotRequired[bool]
    """Serve again, unless the standby was promoted."""


class HashReport(TypedDict):
    at: str
    content: NotRequired[ContentPart]
    equal: bool
    index: int
    leader_id: str
    nodes: list[NodeHash]


class HashRequest(TypedDict):
    content: NotRequired[bool]


class HeartbeatAnswer(TypedDict):
    instances: int
    """Number of instances that the heartbeat keeps alive."""
    interval: str
    """Time after which to send the next heartbeat."""


class Held(TypedDict):
    election: NotRequired[str]
    """Name of an election."""
    key: NotRequired[str]
    """Key whose create revision is the fencing token."""
    lock: NotRequired[str]
    """Name of a lock."""
    token: int
    """Fencing token returned by the lock or election."""


class History(TypedDict):
    series: dict[str, list[float | None]]
    """Columns of equal length: time in Unix seconds, and one per series. null means that there was nothing to measure."""
    step_seconds: int
    """Interval between points, in seconds."""


class HistoryList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    releases: list[Release]
    """Releases, newest first."""


class Holder(TypedDict):
    left: str
    """Time remaining until the message can be redelivered. 0s for an AMQP consumer, which has no deadline."""
    member: NotRequired[str]
    """Name of the consumer."""
    resting: NotRequired[bool]
    """Whether the consumer requested a retry. The message is redelivered when the remaining time has passed."""
    since: str
    """Time at which the consumer received the message."""


class HookRun(TypedDict):
    error: NotRequired[str]
    """Explanation of an outcome other than ok."""
    finished: NotRequired[str]
    """When its outcome was recorded."""
    host: NotRequired[str]
    """Host that was chosen for it."""
    output: NotRequired[str]
    """Last 4 KiB of its output, with secrets hidden. The app's log on the host has all of it."""
    started: NotRequired[str]
    """When it was sent to the host."""
    state: Literal["queued", "running", "ok", "failed", "timed_out", "lost", "skipped"]
    """Progress or outcome. A lost command may have taken effect; a skipped one did not begin."""


class HookSpec(TypedDict):
    command: list[str]
    """Program and arguments. It runs with the package, environment and user of the new release."""
    timeout: NotRequired[str]
    """Time limit, 1s to 24h. Defaults to 10m."""


class Host(TypedDict):
    area: str
    """Area."""
    cluster: NotRequired[bool]
    """True for an attached child cluster."""
    enrolled: str
    """When the host enrolled."""
    facts: Facts
    """What the agent reports about the machine."""
    hardware: str
    """Hash of the machine ID and DMI UUID."""
    history: NotRequired[list[HostEvent]]
    """The last 100 changes, newest first. Only when one host is requested."""
    labels: NotRequired[dict[str, str]]
    """Labels, set by the enrolment token or an operator."""
    last_heartbeat: NotRequired[str]
    """Last heartbeat that the current leader has seen."""
    maintenance: NotRequired[bool]
    """Whether the host is in maintenance mode."""
    name: str
    """Name, unique in the cluster."""
    online: bool
    """Whether heartbeats arrive."""
    since: str
    """When the host last went online or offline."""


class HostEvent(TypedDict):
    event: Literal["enrolled", "online", "offline", "maintenance_on", "maintenance_off"]
    """What happened."""
    time: str
    """When it happened."""


class HostList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    hosts: list[Host]
    """Hosts in the order of their names."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class HostLog(TypedDict):
    cursor: NotRequired[str]
    """Value for the parameter after."""
    error: NotRequired[str]
    """Why the log could not be read."""
    host: str
    """Name of the host."""
    text: str
    """Standard output and standard error, as written. Bytes that are not UTF-8 are replaced."""


class HostsHostMaintenanceBody(TypedDict):
    on: bool
    """True to enter maintenance mode, false to leave it."""


class HostsHostUpdateBody(TypedDict):
    area: NotRequired[str]
    """New area."""
    labels: NotRequired[dict[str, str]]
    """Labels to add or change."""
    remove_labels: NotRequired[list[str]]
    """Names of labels to remove."""


class HostsInstance(TypedDict):
    host: str
    """Name of the host."""
    maintenance: NotRequired[bool]
    """Whether the host is in maintenance mode."""
    message: NotRequired[str]
    """Reason for the last restart or failure."""
    online: bool
    """Whether the host is online. If not, the other fields are its last report."""
    pid: NotRequired[int]
    """Process ID."""
    port: NotRequired[int]
    """Port of its service."""
    release: NotRequired[int]
    """Number of the release that runs."""
    restarts: NotRequired[int]
    """Number of restarts of this release."""
    started: NotRequired[str]
    """When the process started."""
    state: Literal["pending", "starting", "healthy", "unhealthy", "crashing", "stopped"]
    """State of the process."""
    wanted: NotRequired[int]
    """Number of the release that the host should run."""


class HostsInviteRequest(TypedDict):
    addresses: NotRequired[list[str]]
    """Client port addresses (host:port) that agents dial. Defaults to those of up to three nodes."""
    area: NotRequired[str]
    """Area of the hosts that enrol. Defaults to default."""
    labels: NotRequired[dict[str, str]]
    """Labels of the hosts that enrol."""
    ttl: NotRequired[Duration]
    """Lifetime of the token, 1s to 8760h. Defaults to 1h."""
    uses: NotRequired[int]
    """Number of hosts that may enrol with the token, 1 to 5000. Defaults to 1."""


class HostsRelease(TypedDict):
    actor: str
    """Who made it."""
    before_release: NotRequired[HookRun]
    """The run of its before_release command."""
    config: NotRequired[dict[str, int]]
    """Version of each configuration item that the definition names."""
    created: str
    """When it was made."""
    error: NotRequired[str]
    """Why it failed, and on which host."""
    number: int
    """Number of the release, from 1."""
    pending: NotRequired[list[str]]
    """Hosts that were offline or in maintenance when it completed. They follow later."""
    reason: NotRequired[str]
    """Why the release was made."""
    spec: AppSpec
    """Definition, with defaults filled in."""
    state: Literal["rolling_out", "completed", "failed", "superseded"]
    """Outcome of its rollout."""


class HostsResult(TypedDict):
    children: NotRequired[list[HostsResult]]
    """For an attached cluster: the results of its hosts."""
    code: NotRequired[str]
    """Reason for the outcome: unknown_command, not_allowed, unknown_type, processor_down, maintenance, not_started, no_hosts, loop, missed_start or already_succeeded."""
    error: NotRequired[str]
    """Explanation of an outcome other than ok, or of the code already_succeeded."""
    exit_status: NotRequired[int]
    """Exit status of a command; 128 plus the signal if it was killed."""
    finished: NotRequired[str]
    """When the outcome was recorded."""
    host: str
    """Name of the host."""
    late: NotRequired[bool]
    """True if the host's report has replaced an assumed outcome."""
    more: NotRequired[bool]
    """True if stdout and stderr are not the exact output; the output operation returns that."""
    started: NotRequired[str]
    """When the command was sent to the host."""
    state: Literal["queued", "waiting", "running", "ok", "failed", "refused", "offline", "timed_out", "lost", "skipped"]
    """Progress or outcome."""
    stderr: NotRequired[str]
    """Last 1 KiB of the standard error."""
    stdout: NotRequired[str]
    """Last 1 KiB of the standard output, or of the processor's reply. Bytes that are not UTF-8 are replaced."""


class HostsTarget(TypedDict):
    all: NotRequired[bool]
    """Select all hosts."""
    area: NotRequired[str]
    """Select only hosts in this area or below it. Defaults to all areas."""
    args: NotRequired[list[str]]
    """Arguments of the command; each is a template. No shell interprets them."""
    batch: NotRequired[str]
    """Hosts in each batch, such as 3 or 10%. By default all hosts run in parallel."""
    bound_to_run: NotRequired[bool]
    """Whether the job's timeout and concurrency policy apply to the command on each host. If false, only the target's timeout ends the command, and the next run does not wait for it. If unset, an existing job keeps its value, and a new job gets true."""
    command: NotRequired[str]
    """Name of a command in the hosts' allow-lists."""
    deep: NotRequired[bool]
    """Also pass the command and the labels down to attached clusters."""
    expire: NotRequired[str]
    """How long to wait for offline hosts, up to 72h. By default they fail at once."""
    input: NotRequired[str]
    """Template of the processor's input. Defaults to the run's parameters as JSON."""
    labels: NotRequired[dict[str, str]]
    """Select the hosts that have all of these labels."""
    max_failed: NotRequired[int]
    """Skip the remaining batches when more than this many hosts have not succeeded. Requires batch. By default all batches run."""
    names: NotRequired[list[str]]
    """Select these hosts."""
    timeout: NotRequired[str]
    """Time limit on each host, 1s to 24h. Defaults to the job's timeout, within these bounds."""
    type: NotRequired[str]
    """Message type of a processor, in place of command."""


class IdList(TypedDict):
    ids: list[str]
    """The IDs, in increasing order."""


class ImportAccountsRequest(TypedDict):
    delete_roles: NotRequired[list[str]]
    """Roles to delete."""
    delete_users: NotRequired[list[str]]
    """Users to delete."""
    fence: Fence
    """The migration and the number of this batch."""
    origin: str
    """Label that marks the users and roles of this migration."""
    roles: NotRequired[list[ImportedRole]]
    """Roles to create or replace."""
    users: NotRequired[list[ImportedUser]]
    """Users and service accounts to create or replace."""


class ImportDefinitionsFileRequest(TypedDict):
    file: str
    """Content of the file, in base64."""
    vhost: NotRequired[str]
    """Import only into this virtual host, whichever one the file names."""


class ImportDefinitionsRequest(TypedDict):
    definitions: list[Definition]
    """Definitions to import or remove."""
    fence: Fence
    """The migration and the number of this batch."""
    remove: NotRequired[bool]
    """Delete the objects, except those in use and exchanges with bindings."""


class ImportMessagesRequest(TypedDict):
    fence: Fence
    """The migration and the number of this batch."""
    messages: list[AMQPMessage]
    """Messages in their order, up to mq.max_publish_bytes in total."""
    queue: str
    """Name of an imported queue."""


class ImportRequest(TypedDict):
    action: str
    """One of load (keys without history), replay (changes with history), leases, open and discard."""
    fence: Fence
    """Identifies the migration and the batch. The server sets the position."""
    keys: NotRequired[list[ImportedKey]]
    """For load, keys in ascending order. For replay, changes in revision order."""
    leases: NotRequired[list[ImportedLease]]
    """For leases: the leases to set."""
    more: NotRequired[bool]
    """For load: further batches follow."""
    revision: NotRequired[int]
    """For load, the source's revision. For replay, the last revision that the batch completes."""


class ImportResult(TypedDict):
    applied: int
    """Number of the batch's keys that were applied."""
    done: bool
    """Whether the whole batch was applied."""


class ImportStatus(TypedDict):
    active: bool
    """Whether the store holds a copy that is neither open nor discarded."""
    keys: int
    """Number of keys, and of claims on locks and elections."""
    limit_bytes: int
    """Size limit of the store."""
    max_key_bytes: int
    """Longest key that can be imported."""
    max_value_bytes: int
    """Largest value that can be imported."""
    min_revision: int
    """Lowest revision that can be loaded without discarding the copy."""
    revision: int
    """Source revision at which the copy is complete, or 0."""


class ImportedGrant(TypedDict):
    patterns: str
    """The permissions and topic permissions, as JSON."""
    user: str
    """User name."""
    vhost: str
    """Name of the virtual host."""


class ImportedKey(TypedDict):
    create_revision: NotRequired[int]
    """Revision that created the key."""
    deleted: NotRequired[bool]
    """Whether the key is deleted."""
    key: str
    """Key, in base64."""
    lease: NotRequired[str]
    """ID of the key's lease. An unknown lease is created with a TTL of one second."""
    mod_revision: NotRequired[int]
    """Revision of this change."""
    value: NotRequired[str]
    """Value, in base64."""
    version: NotRequired[int]
    """Number of puts since the key was created."""


class ImportedLease(TypedDict):
    id: str
    """Lease ID."""
    ttl_ms: int
    """Time to live in milliseconds. 0 deletes the lease, unless it has keys."""


class ImportedLeases(TypedDict):
    leases: list[ImportedLease]
    """Leases in ID order."""
    more: bool
    """Whether further leases follow."""


class ImportedRange(TypedDict):
    end: NotRequired[str]
    """End of the range, as in etcd."""
    key: NotRequired[str]
    """First key."""
    type: int
    """etcd's permission type: 0 to read, 1 to write, 2 for both."""


class ImportedRole(TypedDict):
    grant: NotRequired[ImportedGrant]
    """Set if the role holds a RabbitMQ user's permissions in one virtual host."""
    name: str
    """Role name."""
    ranges: NotRequired[list[ImportedRange]]
    """The role's etcd permissions, sorted by key and end."""
    rules: NotRequired[list[str]]
    """The role's rules."""


class ImportedToken(TypedDict):
    expires: NotRequired[str]
    """When the token expires."""
    hash: str
    """SHA-256 of the secret."""
    id: str
    """ID under which the token is listed and revoked."""


class ImportedUser(TypedDict):
    confined: NotRequired[bool]
    """Whether the user needs a rule to open the virtual host /."""
    description: NotRequired[str]
    """Description of the user."""
    hash: NotRequired[str]
    """Password hash of etcd or RabbitMQ. Default: no password."""
    name: str
    """User name, or service/NAME."""
    networks: NotRequired[list[str]]
    """Networks from which the user may connect. Default: all."""
    roles: NotRequired[list[str]]
    """The user's roles, sorted."""
    tags: NotRequired[list[str]]
    """RabbitMQ's tags, which add their built-in roles."""
    token: NotRequired[ImportedToken]
    """An API token that clients send as its bare secret."""


class Instance(TypedDict):
    addresses: NotRequired[list[str]]
    """IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address."""
    area: str
    """Area in which the instance is registered."""
    check_results: NotRequired[list[CheckResult]]
    """The instance's health checks with their results."""
    checks: NotRequired[list[Check]]
    """Health checks, up to 64. The worst result determines the instance's status."""
    client: NotRequired[str]
    """ID of the client whose heartbeats keep the instance alive."""
    data: NotRequired[str]
    """Opaque application data, up to 64 KiB."""
    disabled: NotRequired[bool]
    """Keep the instance registered but send it no requests."""
    draining: NotRequired[bool]
    """Whether an operator is draining the instance, so that it gets no new requests."""
    edited: NotRequired[Edit]
    """Operator override, which takes precedence over the registered values."""
    id: NotRequired[str]
    """Instance ID, unique within the service and area. Default: the first address and the port."""
    metadata: NotRequired[dict[str, str]]
    """Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes)."""
    node: NotRequired[str]
    """Node that receives the client's heartbeats."""
    persistent: NotRequired[bool]
    """Keep the instance until it is deregistered, regardless of its client. Changing it requires a leader, and health checks determine its status."""
    port: NotRequired[int]
    """Main port of the instance. Default: the first entry of ports."""
    ports: NotRequired[list[Port]]
    """Named ports, up to 64."""
    reason: NotRequired[str]
    """Why the instance is not passing."""
    registered: NotRequired[str]
    """When the instance was registered."""
    service: str
    """Service name, spelled as it was first registered."""
    status: Literal["passing", "warning", "critical"]
    """Health status of the instance."""
    tags: NotRequired[list[str]]
    """Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total."""
    token: NotRequired[str]
    """Token that identifies this registration."""
    version: NotRequired[str]
    """Version of the application, such as 1.4.2."""
    weight: NotRequired[float]
    """Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests."""
    zone: NotRequired[str]
    """Zone in which the instance runs; callers in the same zone prefer it."""


class InstanceItem(TypedDict):
    addresses: NotRequired[list[str]]
    """IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    checks: NotRequired[list[Check]]
    """Health checks, up to 64. The worst result determines the instance's status."""
    data: NotRequired[str]
    """Opaque application data, up to 64 KiB."""
    disabled: NotRequired[bool]
    """Keep the instance registered but send it no requests."""
    id: NotRequired[str]
    """Instance ID, unique within the service and area. Default: the first address and the port."""
    metadata: NotRequired[dict[str, str]]
    """Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes)."""
    persistent: NotRequired[bool]
    """Must be true, which is the default. An ephemeral instance ends with its client, so no manifest has one."""
    port: NotRequired[int]
    """Main port of the instance. Default: the first entry of ports."""
    ports: NotRequired[list[Port]]
    """Named ports, up to 64."""
    service: str
    """Service name: 1 to 255 letters, digits, . _ - : or $; case-insensitive."""
    tags: NotRequired[list[str]]
    """Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total."""
    version: NotRequired[str]
    """Version of the application, such as 1.4.2."""
    weight: NotRequired[float]
    """Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests."""
    zone: NotRequired[str]
    """Zone in which the instance runs; callers in the same zone prefer it."""


class Instances(TypedDict):
    area: str
    """Area that the instances come from: the requested area or an ancestor."""
    index: str
    """Changes whenever the result changes. Pass it as index with wait to block until the next change."""
    instances: list[Instance]
    """Instances, sorted by ID; those in the preferred zone come first."""
    protected: NotRequired[bool]
    """Whether the service is below its protection threshold, so that this is the last good list, served for at most 5 minutes."""
    service: str
    """Service name."""


class Invitation(TypedDict):
    command: NotRequired[list[str]]
    """The join command as a list: executable and arguments."""
    expires: NotRequired[str]
    """When the join token expires."""
    id: str
    """ID assigned to the new node."""
    line: NotRequired[str]
    """The join command as a shell command line."""
    replica: NotRequired[bool]
    """Whether the node joins as a read replica."""
    token: NotRequired[str]
    """The join token; returned only once."""
    used: NotRequired[bool]
    """Whether the node has joined."""


class Invite(TypedDict):
    area: str
    """Area of the hosts that enrol."""
    expires: str
    """When the token expires."""
    id: str
    """ID of the token."""
    labels: NotRequired[dict[str, str]]
    """Labels of the hosts that enrol."""
    token: NotRequired[str]
    """Argument for nekoq agent join. Returned only when the token is created."""
    uses_left: int
    """Number of hosts that may still enrol."""


class InviteList(TypedDict):
    invites: list[Invite]
    """Tokens, without their secrets."""


class InviteRequest(TypedDict):
    host: NotRequired[str]
    """Host name or IP address of the new node, if it cannot determine this itself."""
    id: NotRequired[str]
    """ID of the new node. Default: the next free one of n1, n2, \u2026"""
    replica: NotRequired[bool]
    """Whether the node joins as a read replica, which does not vote."""
    ttl: NotRequired[Duration]
    """Lifetime of the join token, from 1m to 720h. Default: 24h."""


class Item(TypedDict):
    area: str
    """Name of the area."""
    created: Stamp
    """Revision, time and author of the item's creation."""
    deleted: NotRequired[bool]
    """Whether the item is deleted. Its history remains readable, and a rollback restores it."""
    deletion: NotRequired[Stamp]
    """Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted."""
    description: NotRequired[str]
    """Free-text description."""
    draft: NotRequired[Draft]
    """Unpublished draft."""
    gray: NotRequired[list[Gray]]
    """Canary (gray) releases in evaluation order."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    problems: NotRequired[list[str]]
    """In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it."""
    read_only: NotRequired[bool]
    """Whether changes to the item's content are rejected."""
    release: NotRequired[Release]
    """Currently published release."""
    review: NotRequired[str]
    """Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item."""
    revision: int
    """Store revision of the last change."""
    scheduled: NotRequired[Scheduled]
    """Release scheduled for a later time."""
    schema: NotRequired[Content]
    """JSON Schema that the content must match."""
    warnings: NotRequired[list[StaleWarning]]
    """Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs."""


ItemChange = TypedDict("ItemChange", {  # noqa: RUF100, UP013
    "action": "Literal['created', 'changed', 'deleted']",
    "fields": "NotRequired[list[FieldChange]]",
    "list": "str",
    "name": "str",
    "other_sets": "NotRequired[list[str]]",
    "warning": "NotRequired[str]",
})


class ItemContent(TypedDict):
    area: str
    """Name of the area."""
    content: NotRequired[str]
    """The selected content."""
    content_type: NotRequired[str]
    """Type of the content."""
    created: Stamp
    """Revision, time and author of the item's creation."""
    deleted: NotRequired[bool]
    """Whether the item is deleted. Its history remains readable, and a rollback restores it."""
    deletion: NotRequired[Stamp]
    """Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted."""
    description: NotRequired[str]
    """Free-text description."""
    draft: NotRequired[Draft]
    """Unpublished draft."""
    gray: NotRequired[list[Gray]]
    """Canary (gray) releases in evaluation order."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    problems: NotRequired[list[str]]
    """In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it."""
    read_only: NotRequired[bool]
    """Whether changes to the item's content are rejected."""
    release: NotRequired[Release]
    """Currently published release."""
    review: NotRequired[str]
    """Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item."""
    revision: int
    """Store revision of the last change."""
    scheduled: NotRequired[Scheduled]
    """Release scheduled for a later time."""
    schema: NotRequired[Content]
    """JSON Schema that the content must match."""
    secret: NotRequired[bool]
    """Whether the content is secret. Secret content is returned only with reveal."""
    warnings: NotRequired[list[StaleWarning]]
    """Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs."""
    which: NotRequired[str]
    """Selector of the returned content, such as release or draft."""


class ItemList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    items: list[Item]
    """Items, sorted by area, group and key."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class ItemRelease(TypedDict):
    area: str
    """Area of the app."""
    name: str
    """Name of the app."""
    new: NotRequired[bool]
    """True if this apply has started it."""
    number: int
    """Number of the release."""


class JetStream(TypedDict):
    cluster: NotRequired[str]
    """Name of the NATS cluster."""
    external_logs: NotRequired[list[str]]
    """Event logs that an external NATS cluster stores."""
    free_disk_bytes: int
    """Free disk space of this node above the reserve."""
    max_message_bytes: int
    """Maximum size of a message with its headers."""
    memory_bytes: int
    """Value of mq.nats.memory_bytes."""
    nodes: list[str]
    """IDs of the nodes."""
    replicas: int
    """Number of replicas for a new stream."""
    reserved: dict[str, str]
    """Subjects that a stream must not store, each with what uses it."""
    server_id: str
    """ID that this node's NATS server announces."""
    stream_bytes: int
    """Value of mq.nats.stream_bytes."""


class Job(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    after: NotRequired[list[Dependency]]
    """Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."""
    area: str
    """Name of the area."""
    concurrency: NotRequired[Literal["allow", "forbid", "replace", "queue"]]
    """Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    email: NotRequired[Email]
    """Send the output of runs by email. Requires the smtp settings."""
    keep_runs: NotRequired[int]
    """Minimum number of runs retained in the history. Default 100."""
    labels: NotRequired[dict[str, str]]
    """Labels for selecting jobs, such as team=shop."""
    late_after: NotRequired[str]
    """Delay after which a run is reported as late. Default 1m."""
    limits: NotRequired[list[str]]
    """Concurrency limits that the job shares with other jobs. They must exist."""
    misfire: NotRequired[Misfire]
    """Handling of missed scheduled times."""
    name: str
    """Name of the job."""
    on_lost: NotRequired[Literal["retry", "fail"]]
    """Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."""
    params: NotRequired[dict[str, str]]
    """Default parameters. A single run can override them."""
    queue_most: NotRequired[int]
    """With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."""
    retry: NotRequired[Retry]
    """Retry policy for failed runs."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    routing: NotRequired[Routing]
    """Selection of the worker or host for each run."""
    schedule: NotRequired[Schedule]
    """Schedule of the job. A job with neither schedule nor after runs only on demand."""
    start_within: NotRequired[str]
    """Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."""
    state: JobState
    """Current state of the job."""
    target: Target
    """Action that each run performs."""
    timeout: NotRequired[str]
    """Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."""
    updated: NotRequired[str]
    """Time of the last change."""
    version: int
    """Version of the definition, starting at 1."""
    warning: NotRequired[str]
    """Only in the response to a write: why the definition that was sent may not do what its author expects, such as that a busy worker can cost the job a run."""


class JobChange(TypedDict):
    action: Literal["created", "changed", "unchanged", "deleted"]
    """Action applied to the job."""
    area: str
    """Name of the area."""
    diff: NotRequired[list[Line]]
    """Changes to the job's definition."""
    diff_omitted: NotRequired[bool]
    """Whether the diff was left out because the diffs of one response are limited to 12 MiB."""
    fields: NotRequired[list[FieldChange]]
    """The fields that differ from the stored definition."""
    name: str
    """Name of the job."""
    new_owner: NotRequired[str]
    """User who takes over a job whose definition is unchanged."""
    version: NotRequired[int]
    """Version of the job after the change."""
    warning: NotRequired[str]
    """Why the job may not do what its author expects: the years of a Quartz expression have passed, its new at has passed, or a busy worker can cost it a run."""


class JobList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    jobs: list[Job]
    """Jobs, sorted by area and name."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class JobName(TypedDict):
    area: str
    """Name of the area."""
    name: str
    """Name of the job."""


class JobRuns(TypedDict):
    area: str
    """Name of the area."""
    late_after: NotRequired[str]
    """The job's delay after which a run is late."""
    more: NotRequired[bool]
    """Whether the period contains older runs."""
    name: str
    """Name of the job."""
    runs: list[Run]
    """Runs, newest first."""


class JobSpec(TypedDict):
    after: NotRequired[list[Dependency]]
    """Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."""
    concurrency: NotRequired[Literal["allow", "forbid", "replace", "queue"]]
    """Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    email: NotRequired[Email]
    """Send the output of runs by email. Requires the smtp settings."""
    keep_runs: NotRequired[int]
    """Minimum number of runs retained in the history. Default 100."""
    labels: NotRequired[dict[str, str]]
    """Labels for selecting jobs, such as team=shop."""
    late_after: NotRequired[str]
    """Delay after which a run is reported as late. Default 1m."""
    limits: NotRequired[list[str]]
    """Concurrency limits that the job shares with other jobs. They must exist."""
    misfire: NotRequired[Misfire]
    """Handling of missed scheduled times."""
    on_lost: NotRequired[Literal["retry", "fail"]]
    """Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."""
    params: NotRequired[dict[str, str]]
    """Default parameters. A single run can override them."""
    queue_most: NotRequired[int]
    """With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."""
    retry: NotRequired[Retry]
    """Retry policy for failed runs."""
    routing: NotRequired[Routing]
    """Selection of the worker or host for each run."""
    schedule: NotRequired[Schedule]
    """Schedule of the job. A job with neither schedule nor after runs only on demand."""
    start_within: NotRequired[str]
    """Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."""
    target: Target
    """Action that each run performs."""
    timeout: NotRequired[str]
    """Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."""


class JobState(TypedDict):
    blocked: NotRequired[str]
    """Why runs fail without starting, if the owner is gone or lacks a permission."""
    failures: NotRequired[int]
    """Number of consecutive failed runs, up to the latest."""
    last_ended: NotRequired[str]
    """End time of the last finished run."""
    last_outcome: NotRequired[str]
    """Outcome of the last finished run."""
    last_run: NotRequired[str]
    """ID of the last finished run."""
    missed_run: NotRequired[str]
    """ID of the latest run that was missed while it waited, unless a later run has started or the job is paused."""
    moved: NotRequired[bool]
    """Whether a clock change shifted the next scheduled time."""
    next: NotRequired[str]
    """Next scheduled time."""
    owner: NotRequired[str]
    """User who applied the job last, and whose permissions it needs."""
    paused: NotRequired[bool]
    """Whether the job is paused. A paused job is not scheduled until it is resumed."""
    running: NotRequired[int]
    """Number of unfinished runs, including waiting ones."""
    unmet: NotRequired[list[str]]
    """Upstream jobs that the job is still waiting for."""
    waiting: NotRequired[int]
    """Number of the unfinished runs that wait for a worker, a concurrency limit, an earlier run or a retry."""
    warning: NotRequired[str]
    """Why the job may not do what its author expects: the years of a Quartz expression have passed, or one of its concurrency limits does not exist."""


class Kafka(TypedDict):
    brokers: list[str]
    """Bootstrap servers, as HOST:PORT."""
    ca: NotRequired[Credential]
    """CA certificates in PEM for TLS. Defaults to the system's."""
    compression: NotRequired[Literal["none", "gzip", "snappy", "lz4", "zstd"]]
    """Codec with which a sink compresses record batches. Defaults to snappy."""
    sasl: NotRequired[SASL]
    """Authentication."""
    tls: NotRequired[bool]
    """Connect with TLS."""
    topic: str
    """Name of the Kafka topic."""


Kept = TypedDict("Kept", {  # noqa: RUF100, UP013
    "bytes": "int",
    "first": "NotRequired[str]",
    "last": "NotRequired[str]",
    "messages": "int",
})


KeptItem = TypedDict("KeptItem", {  # noqa: RUF100, UP013
    "list": "str",
    "name": "str",
    "reason": "str",
})


class Key(TypedDict):
    actor: str
    """Author of this version, as listener:principal."""
    create_revision: int
    """Revision at which the key was created."""
    created: str
    """Time at which the key was created."""
    key: str
    """Name of the key."""
    key_base64: NotRequired[str]
    """Key in base64, if it is not valid UTF-8."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    mod_revision: int
    """Revision at which the key was last changed."""
    modified: str
    """Time at which this version was written."""
    store_revision: int
    """Global store revision, shared by all services."""
    value: str
    """Value in base64."""
    version: int
    """Number of puts since the key was created, starting at 1."""


class KeyAnswer(TypedDict):
    actor: str
    """Author of this version, as listener:principal."""
    changed: NotRequired[bool]
    """For a long poll: whether the key changed."""
    create_revision: int
    """Revision at which the key was created."""
    created: str
    """Time at which the key was created."""
    key: str
    """Name of the key."""
    key_base64: NotRequired[str]
    """Key in base64, if it is not valid UTF-8."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    mod_revision: int
    """Revision at which the key was last changed."""
    modified: str
    """Time at which this version was written."""
    revision: int
    """Mod revision of the key, for use in if_revision and long polls."""
    stale: NotRequired[Lag]
    """For a stale read: how far this node may lag behind the leader."""
    store_revision: int
    """Global store revision, shared by all services."""
    value: str
    """Value in base64."""
    version: int
    """Number of puts since the key was created, starting at 1."""


class KeyEvent(TypedDict):
    actor: str
    """Author of this version, as listener:principal."""
    create_revision: NotRequired[int]
    """Revision at which the key was created."""
    created: NotRequired[str]
    """Time at which the key was created."""
    deleted: NotRequired[bool]
    """Whether this version is a deletion."""
    key: str
    """Name of the key."""
    key_base64: NotRequired[str]
    """Key in base64, if it is not valid UTF-8."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    mod_revision: int
    """Revision at which the key was last changed."""
    modified: str
    """Time at which this version was written."""
    prev: NotRequired[KeyVersion]
    """Previous version of the key, if requested."""
    prev_revision: NotRequired[int]
    """Mod revision of the previous version."""
    store_revision: int
    """Global store revision, shared by all services."""
    type: Literal["put", "delete", "created", "modified", "deleted"]
    """Type of the change."""
    value: NotRequired[str]
    """Value in base64. Omitted with keys_only or values=false."""
    version: NotRequired[int]
    """Number of puts since the key was created, starting at 1."""


class KeyEvents(TypedDict):
    events: list[KeyEvent]
    """Changes after the requested revision."""
    revision: int
    """Revision to pass in the next request."""


class KeyHistory(TypedDict):
    compact_revision: int
    """Compaction revision. Older versions have been discarded."""
    more: bool
    """Whether older versions exist. Use before to continue."""
    revision: int
    """Revision of the key-value store."""
    stale: NotRequired[Lag]
    """For a stale read: how far this node may lag behind the leader."""
    versions: list[KeyVersion]
    """Versions of the key, newest first, including deletions."""


class KeyList(TypedDict):
    brief_items: NotRequired[list[BriefKey]]
    """Matching keys, with brief."""
    count: NotRequired[int]
    """Number of keys in the whole range, if requested."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    items: list[KeyVersion]
    """Matching keys. Empty with brief."""
    next_page_token: str
    """Token for the next page. Empty on the last page."""
    revision: int
    """Revision at which all pages are read."""
    stale: NotRequired[Lag]
    """For a stale read: how far this node may lag behind the leader."""


class KeyVersion(TypedDict):
    actor: str
    """Author of this version, as listener:principal."""
    create_revision: NotRequired[int]
    """Revision at which the key was created."""
    created: NotRequired[str]
    """Time at which the key was created."""
    deleted: NotRequired[bool]
    """Whether this version is a deletion."""
    key: str
    """Name of the key."""
    key_base64: NotRequired[str]
    """Key in base64, if it is not valid UTF-8."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    mod_revision: int
    """Revision at which the key was last changed."""
    modified: str
    """Time at which this version was written."""
    store_revision: int
    """Global store revision, shared by all services."""
    value: NotRequired[str]
    """Value in base64. Omitted with keys_only or values=false."""
    version: NotRequired[int]
    """Number of puts since the key was created, starting at 1."""


class Lag(TypedDict):
    lag_age: str
    """Time since this node last was known to have applied all committed entries. The result is at most this old."""
    lag_entries: int
    """Committed log entries that this node is known to lack."""
    leader_known: bool
    """False if this node has no leader, or has not caught up with one since it started. In the second case, lag_age counts from its start."""


class Lease(TypedDict):
    id: str
    """ID of the lease."""
    keys: NotRequired[list[str]]
    """Keys attached to the lease, if requested."""
    remaining: str
    """Time until the lease expires."""
    revision: int
    """Revision of the key-value store."""
    token: int
    """Store revision of the grant, usable as a fencing token."""
    ttl: str
    """Time to live that the lease was granted with."""


class LeaseDetail(TypedDict):
    awaited_elections: NotRequired[list[str]]
    """Those of its elections that it does not lead."""
    awaited_locks: NotRequired[list[str]]
    """Those of its locks for which it only waits."""
    elections: NotRequired[list[str]]
    """Elections in which this lease is a candidate."""
    id: str
    """ID of the lease."""
    key_count: int
    """Number of attached keys. The keys field lists the first 20."""
    keys: NotRequired[list[str]]
    """Keys attached to the lease, if requested."""
    locks: NotRequired[list[str]]
    """Locks held or awaited with this lease."""
    node: NotRequired[str]
    """For amqp and mqtt: the node that has the connections."""
    purpose: NotRequired[Literal["amqp", "mqtt", "jobs"]]
    """What the server has granted the lease for: a node's AMQP or MQTT connections, or the runs of a node or worker that executes jobs. Absent for a client's lease."""
    remaining: str
    """Time until the lease expires."""
    revision: int
    """Revision of the key-value store."""
    token: int
    """Store revision of the grant, usable as a fencing token."""
    ttl: str
    """Time to live that the lease was granted with."""


class LeaseList(TypedDict):
    details: NotRequired[list[LeaseDetail]]
    """Details of the same leases, if detail was requested."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    leases: list[str]
    """Lease IDs in ascending order."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    revision: int
    """Revision of the key-value store."""


class Level(TypedDict):
    area: str
    """Name of the area."""
    content: NotRequired[str]
    """The selected content."""
    content_type: NotRequired[str]
    """Type of the content."""
    counts: bool
    """Whether this item provides the value."""
    created: Stamp
    """Revision, time and author of the item's creation."""
    cut: NotRequired[bool]
    """Whether the content shown is truncated."""
    deleted: NotRequired[bool]
    """Whether the item is deleted. Its history remains readable, and a rollback restores it."""
    deletion: NotRequired[Stamp]
    """Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted."""
    description: NotRequired[str]
    """Free-text description."""
    draft: NotRequired[Draft]
    """Unpublished draft."""
    gray: NotRequired[list[Gray]]
    """Canary (gray) releases in evaluation order."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    problems: NotRequired[list[str]]
    """In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it."""
    read_only: NotRequired[bool]
    """Whether changes to the item's content are rejected."""
    release: NotRequired[Release]
    """Currently published release."""
    review: NotRequired[str]
    """Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item."""
    revision: int
    """Store revision of the last change."""
    scheduled: NotRequired[Scheduled]
    """Release scheduled for a later time."""
    schema: NotRequired[Content]
    """JSON Schema that the content must match."""
    secret: NotRequired[bool]
    """Whether the content is secret. Secret content is returned only with reveal."""
    via: Literal["own", "quoted", "global"]
    """Source of the value: own (the group itself), quoted (an included group) or global (the global group)."""
    warnings: NotRequired[list[StaleWarning]]
    """Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs."""
    which: NotRequired[str]
    """Selector of the returned content, such as release or draft."""


class Levels(TypedDict):
    levels: list[str]
    """The area followed by its ancestors, ending with the root."""
    revision: int
    """Revision of the area tree."""


class Limit(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the limit is at this revision. 0 requires that there is none."""
    limit: str
    """Name of the concurrency limit. The name all applies to every run, and target:NAME to the runs for one host, topic or queue."""
    most: int
    """Maximum concurrent runs. 0 blocks all runs."""
    new: NotRequired[bool]
    """Fail if the limit already exists."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    running: NotRequired[int]
    """Number of runs that currently count towards the limit."""
    updated: NotRequired[str]
    """Time of the last change."""


class LimitItem(TypedDict):
    description: NotRequired[str]
    """Free-text description."""
    most: int | None
    """Maximum concurrent runs. 0 blocks all runs."""
    name: str
    """Name of the concurrency limit."""


class LimitList(TypedDict):
    limits: list[Limit]
    """Concurrency limits, sorted by name."""


class Line(TypedDict):
    sign: Literal["same", "added", "removed"]
    """Whether the line is unchanged, added or removed."""
    text: str
    """Text of the line."""


class Lines(TypedDict):
    actions: NotRequired[list[str]]
    """The actions that occur in the audit log; set if no entry has the requested action."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    lines: list[AuditLine]
    """Audit log entries, newest first."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    off: NotRequired[bool]
    """Whether auditing is disabled (audit.enabled = false)."""
    since: NotRequired[str]
    """How far back the audit log goes; older entries have been removed."""


class Listener(TypedDict):
    addr: NotRequired[str]
    """Address of the client."""
    area: str
    """Name of the area."""
    behind: NotRequired[bool]
    """With explain: whether the client's configuration is out of date."""
    client: str
    """Name that the client reports."""
    door: str
    """API through which the client is connected."""
    gray: NotRequired[list[str]]
    """With explain: the canary releases that the client receives, as area/group/key/name."""
    group: str
    """Name of the group."""
    hash: str
    """Hash of the configuration that the client has."""
    key: NotRequired[str]
    """Watched key. Empty means all keys of the group."""
    labels: NotRequired[dict[str, str]]
    """Labels of the client."""
    node: str
    """Node that the client is connected to."""
    since: str
    """Time at which the client started listening or last reconnected."""


class ListenerList(TypedDict):
    behind: NotRequired[int]
    """With explain: the number of clients whose configuration is out of date."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    left_off: NotRequired[int]
    """Number of clients omitted because another node's report reached its size limit."""
    listeners: list[Listener]
    """Clients that are listening for changes."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    total: int
    """Total number of listening clients across all pages."""


class Log(TypedDict):
    last: int
    """Number of the last line scanned; pass it as after in the next request."""
    lines: list[LogLine]
    """Log lines, oldest first."""


class LogAttribute(TypedDict):
    name: str
    value: str


class LogInRequest(TypedDict):
    password: NotRequired[str]
    """The user's password."""
    token: NotRequired[str]
    """A token to use instead of user and password. The token itself becomes the session, with its rules and expiry."""
    user: NotRequired[str]
    """User name."""


class LogLine(TypedDict):
    attributes: NotRequired[list[LogAttribute]]
    """Attributes of the line as names and values, in order."""
    level: str
    """Log level: debug, info, warn or error."""
    number: int
    """Line number. Numbers increase, also across restarts."""
    text: str
    """Log message."""
    time: str
    """When the line was logged."""


class LogList(TypedDict):
    cursor: str
    """Pass it as after to get what arrives next."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    incomplete: NotRequired[bool]
    """Whether the search reached its limit of work before the start of the period. Narrow the query."""
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    records: list[LogRecord]
    """Matches, oldest first."""


class LogPage(TypedDict):
    messages: list[MqMessage]
    """Messages in log order. A message's ID is its position."""
    next: int
    """Position at which to continue reading."""


class LogRecord(TypedDict):
    attributes: NotRequired[list[Attribute]]
    """Attributes of the record."""
    body: str
    """Text of the record. A structured body is JSON."""
    dropped_attributes: NotRequired[int]
    """Number of attributes that the sender or a limit has dropped."""
    event_name: NotRequired[str]
    """Name of the event that the record reports."""
    flags: NotRequired[int]
    """OTLP flags. The low 8 bits are the W3C trace flags."""
    host: NotRequired[str]
    """Name of the host."""
    level: NotRequired[Literal["trace", "debug", "info", "warn", "error", "fatal"]]
    """Severity."""
    observed_time: NotRequired[str]
    """When the record was collected, if that differs from its time."""
    resource: NotRequired[list[Attribute]]
    """Attributes of the process that wrote the record."""
    resource_dropped_attributes: NotRequired[int]
    """Number of dropped attributes of the resource."""
    resource_schema_url: NotRequired[str]
    """Schema of the attributes of the resource."""
    scope: NotRequired[str]
    """Name of the logger, which is the instrumentation scope."""
    scope_attributes: NotRequired[list[Attribute]]
    """Attributes of the instrumentation scope."""
    scope_dropped_attributes: NotRequired[int]
    """Number of dropped attributes of the scope."""
    scope_schema_url: NotRequired[str]
    """Schema of the data of the scope."""
    scope_version: NotRequired[str]
    """Version of the instrumentation scope."""
    service: str
    """Name of the service."""
    severity_number: NotRequired[int]
    """OTLP severity, from 1 to 24."""
    severity_text: NotRequired[str]
    """Severity as the sender names it."""
    span_id: NotRequired[str]
    """ID of the span in which it was written."""
    time: str
    """Time of the record."""
    trace_id: NotRequired[str]
    """ID of the trace in which it was written."""


class LogText(TypedDict):
    run: str
    """ID of the run."""
    text: str
    """One or more lines of log text."""
    token: int
    """Fencing token of the attempt."""


class Logs(TypedDict):
    hosts: list[HostLog]
    """Logs in the order of the hosts' names."""


MQTT = TypedDict("MQTT", {  # noqa: RUF100, UP013
    "address": "NotRequired[str]",
    "backlog": "MQTTBacklog",
    "connected": "int",
    "import": "MQTTImport",
    "max_retained_bytes": "int",
    "retained": "int",
    "retained_bytes": "int",
    "sessions": "int",
    "subscriptions": "int",
})


MQTTBacklog = TypedDict("MQTTBacklog", {  # noqa: RUF100, UP013
    "bytes": "int",
    "dropped": "int",
    "messages": "int",
})


class MQTTClientRequest(TypedDict):
    client_id: str
    """Client ID."""


class MQTTImport(TypedDict):
    done: bool
    """Whether MQTT is served from the replicated state. Until then, the lists are incomplete."""
    problem: NotRequired[str]
    """Why the import does not proceed."""
    skipped: NotRequired[list[str]]
    """Streams that an operator has skipped."""


class MQTTRemoved(TypedDict):
    deleted: NotRequired[int]
    """Number of retained messages that a filter has deleted."""
    more: NotRequired[bool]
    """Whether more messages match the filter. Repeat the request to delete them."""
    revision: int
    """Store revision of the change, or 0 if a filter has matched nothing."""


class MQTTRetained(TypedDict):
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    expires: NotRequired[str]
    """Time at which it expires. Absent if it does not."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Its MQTT 5 properties, as other protocols receive them."""
    published: str
    """Time at which it was stored."""
    qos: int
    """QoS of the publish."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    topic: str
    """MQTT topic."""


class MQTTRetainedList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    messages: list[MQTTRetained]
    """Messages, sorted by topic."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class MQTTSession(TypedDict):
    address: NotRequired[str]
    """Remote address of the latest connection."""
    backlog: MQTTBacklog
    """Messages for the client."""
    client_id: str
    """Client ID."""
    connected: bool
    """Whether the client is connected."""
    expires: NotRequired[str]
    """Time at which an offline session ends. Absent if it does not."""
    node: NotRequired[str]
    """Node of the latest connection."""
    owner: NotRequired[str]
    """User to whom the client ID belongs. Absent without authentication."""
    persistent: bool
    """Whether the session outlasts the connection."""
    protocol: str
    """MQTT version of the latest connection: 3.1.1 or 5."""
    since: str
    """Time at which the client connected or disconnected."""
    subscriptions: int
    """Number of subscriptions."""
    will_topic: NotRequired[str]
    """Topic of the will, unless that was published or discarded."""


class MQTTSessionList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    sessions: list[MQTTSession]
    """Sessions, sorted by client ID."""


class MQTTSubscription(TypedDict):
    client_id: str
    """Client ID."""
    filter: str
    """Topic filter, with its prefix $share/NAME/ or $queue/ if it has one."""
    id: NotRequired[int]
    """Subscription identifier."""
    no_local: NotRequired[bool]
    """Whether the client's own messages are left out."""
    qos: int
    """Granted QoS."""
    retain_as_published: NotRequired[bool]
    """Whether live messages keep their retain flag."""
    shared: NotRequired[MQTTBacklog]
    """For a shared subscription: the messages that no member has yet."""


class MQTTSubscriptionList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    subscriptions: list[MQTTSubscription]
    """Subscriptions, by the age of their session and then by filter."""


class Made(TypedDict):
    created: str
    """When the generator was created, in RFC 3339."""
    created_revision: int
    """Store revision at which the generator was created."""
    description: NotRequired[str]
    """Description of the generator."""
    element: int
    """Numeric identifier of the generator: durable, unique and never reused."""
    kind: str
    """Kind of IDs that the generator produces."""
    name: str
    """Generator name."""
    next: NotRequired[str]
    """Only when one generator with a counter is read: its next number. For a segment, the first number that no node or client has leased."""
    options: Options
    """The generator's options, with defaults filled in."""
    updated_revision: int
    """Store revision at which the generator was last changed."""
    warning: NotRequired[str]
    """Set if it waits after a restore, if its time bits run out within ten years, or if it has Sonyflake's split of bits. The response that creates it also warns of options that may surprise later."""


class Maintenance(TypedDict):
    actor: str
    reason: NotRequired[str]
    since: str


class Manifest(TypedDict):
    cluster_id: str
    """ID of the cluster that was backed up; localswitch for a LocalSwitch."""
    cluster_keys: NotRequired[list[str]]
    """IDs of the cluster keys that encrypt the secrets in the backup."""
    cluster_version: int
    """Cluster version that a binary must support to restore the backup."""
    continuous: NotRequired[bool]
    """Whether the log is uploaded beside this backup."""
    left_out: NotRequired[list[str]]
    """JetStream streams that are missing because none of their nodes responded."""
    left_out_other: NotRequired[list[str]]
    """Descriptions of other missing data, such as that of a service that is disabled on the node."""
    left_out_packages: NotRequired[list[str]]
    """Hashes of the packages that are missing because no intact copy could be reached."""
    node_id: str
    """Node that created the backup."""
    packages: NotRequired[list[PackageFile]]
    """Packages of the current and previous releases of apps."""
    revision: int
    """Store revision of the backup, excluding the streams."""
    settings: NotRequired[list[str]]
    """Settings that a restored copy takes over, as KEY=VALUE: those of the automatic compaction of keys."""
    software: str
    """NekoQ version that created the backup."""
    state_bytes: int
    """Size of the state in bytes."""
    streams: list[Stream]
    """JetStream streams, as of the start of the backup."""
    taken: str
    """When the backup was taken."""


class ManifestManifest(TypedDict):
    alerts: NotRequired[list[AlertsRule]]
    """Alert rules."""
    apps: NotRequired[list[AppItem]]
    """Apps."""
    areas: NotRequired[list[WarehouseCreateRequest]]
    """Areas."""
    bindings: NotRequired[list[BindingItem]]
    """Bindings of topics to queues."""
    calendars: NotRequired[list[CalendarItem]]
    """Calendars of jobs."""
    config: NotRequired[list[ConfigItem]]
    """Published configuration items."""
    config_groups: NotRequired[list[ConfigGroupItem]]
    """Settings of configuration groups."""
    generators: NotRequired[list[CreateRequest]]
    """ID generators."""
    instances: NotRequired[list[InstanceItem]]
    """Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard."""
    jobs: NotRequired[list[NamedSpec]]
    """Jobs."""
    limits: NotRequired[list[LimitItem]]
    """Concurrency limits of jobs."""
    pipelines: NotRequired[list[PipelineItem]]
    """Pipelines."""
    policies: NotRequired[list[PolicyItem]]
    """Policies of queues and exchanges."""
    queues: NotRequired[list[QueueItem]]
    """Queues."""
    quotas: NotRequired[list[QuotaItem]]
    """Quotas of key prefixes."""
    roles: NotRequired[list[RoleItem]]
    """Roles."""
    sampling: NotRequired[list[SamplingItem]]
    """Sampling rates of traces."""
    scopes: NotRequired[list[ScopeItem]]
    """Scopes, which select the area of a configuration client."""
    service_accounts: NotRequired[list[AccountItem]]
    """Service accounts, without their keys."""
    services: NotRequired[list[ServiceItem]]
    """Service definitions, without their instances."""
    set: NotRequired[str]
    """Name under which the cluster remembers the items, for pruning."""
    topics: NotRequired[list[TopicItem]]
    """Topics."""
    user_groups: NotRequired[list[UserGroupItem]]
    """Groups of users and service accounts."""
    users: NotRequired[list[UserItem]]
    """Users."""
    virtual_hosts: NotRequired[list[VirtualHostItem]]
    """Virtual hosts."""
    webhooks: NotRequired[list[WebhookItem]]
    """Webhooks of queues."""


class ManifestSet(TypedDict):
    applied: NotRequired[str]
    """When it was last applied. An apply that changes nothing is recorded at most once an hour."""
    items: list[ManifestSetItem]
    """Its items, by list and name."""
    name: str
    """Name of the set."""
    source: NotRequired[str]
    """Path from which its last apply derived the name, if it did."""
    user: NotRequired[str]
    """User who applied it last. Absent if only an earlier release has applied it."""


ManifestSetItem = TypedDict("ManifestSetItem", {  # noqa: RUF100, UP013
    "list": "str",
    "name": "str",
    "state": "Literal['listed', 'dropped', 'missing']",
})


class ManifestSetList(TypedDict):
    sets: list[ManifestSet]
    """Sets, by name."""


class Many(TypedDict):
    services: list[Instances]
    """The result for each service. An unknown service has no instances."""


class ManyRequest(TypedDict):
    any_tag: NotRequired[list[str]]
    """Return only instances with at least one of these tags."""
    area: NotRequired[str]
    """Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default."""
    disabled: NotRequired[bool]
    """Include disabled and draining instances, which get no requests."""
    exact: NotRequired[bool]
    """Search only the given area, not its ancestors."""
    healthy: NotRequired[bool]
    """Return only instances whose status is passing or warning."""
    no_tag: NotRequired[list[str]]
    """Return only instances with none of these tags."""
    services: list[str]
    """Services to look up, 1 to 1,000."""
    tag: NotRequired[list[str]]
    """Return only instances with all of these tags."""
    versions: NotRequired[str]
    """Return only instances in this version range, such as >=1.2,<2."""
    where: NotRequired[str]
    """Filter expression over metadata and instance fields, such as: metadata.shard == \"7\" && weight > 0.5."""
    zone: NotRequired[str]
    """Preferred zone, whose instances are listed first. See also zone_only."""
    zone_only: NotRequired[bool]
    """Omit other zones while the preferred zone has healthy instances."""


class Map(TypedDict):
    calls: list[Call]
    """Pairs of services of which one has called the other."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    traces: int
    """Number of traces in the sample from which the map is drawn."""


class Message(TypedDict):
    changes: NotRequired[list[NamedChange]]
    """Changed resources, each listed once."""
    event: Literal["change", "reset", "state", "alive"]
    """Event type. change: names of changed resources. reset: changes were missed, so read again. state: a complete value. alive: a keep-alive, sent first and then every 10 s."""
    of: NotRequired[str]
    """Watched subject that the event belongs to."""
    revision: NotRequired[int]
    """Store revision up to which all changes have been reported. Resume from it."""
    value: NotRequired[Any]
    """Complete current value, in a state event."""


class MessageList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    messages: list[MqMessage]
    """Matching messages."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class MessageTarget(TypedDict):
    content: NotRequired[str]
    """Template of the message body. Defaults to the run's parameters as JSON."""
    headers: NotRequired[dict[str, str]]
    """Message headers; the values are templates."""
    key: NotRequired[str]
    """Template of the routing key."""
    secret_headers: NotRequired[list[str]]
    """Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."""
    topic: str
    """Name of the topic."""


class Metrics(TypedDict):
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    operations: list[NamedFigures]
    """Figures of each operation over the whole period, the most frequent first."""
    points: list[Point]
    """Figures by time, oldest first. A step without spans has no point."""
    step: Literal["minute", "hour", "day"]
    """Length of a point."""
    total: Figures
    """Figures of the whole period."""


class MetricsHistory(TypedDict):
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond, so that their samples are missing."""
    samples: list[Sample]
    """Samples, oldest first."""


class Migration(TypedDict):
    address: str
    """URL of the source, without credentials."""
    phase: str
    """One of copying, frozen, opening, open and aborting."""
    position: str
    """How far the source has been copied."""
    source: str
    """Identity of the source, such as its cluster ID."""
    started: str
    """When the migration began."""
    system: str
    """Kind of source: etcd, consul, rabbitmq or nats."""
    token: int
    """Fencing token of the command that ran last."""
    updated: str
    """When the migration last wrote."""


class MigrationBeginBody(TypedDict):
    address: str
    """URL of the source, without credentials."""
    source: str
    """Identity of the source, such as its cluster ID."""


class MigrationObject(TypedDict):
    data: NotRequired[str]
    """What the migrating command needs to know about the object."""
    deleted: NotRequired[bool]
    """Stop tracking the object."""
    name: str
    """Name of the object."""
    type: str
    """Type of the object, such as queue."""


class MigrationObjects(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    objects: list[MigrationObject]
    """Tracked objects, by type and name."""


class Migrations(TypedDict):
    migrations: list[Migration]
    """The latest migration from each system."""


class Misfire(TypedDict):
    apply_to_waiting: NotRequired[bool]
    """Whether the policy also applies to runs that wait for a worker, a limit or an earlier run. If false, it applies only to outages, and waiting runs start late. If unset, an existing job keeps its value. A new job gets true, unless that could drop the waiting runs of the concurrency policy queue. With queue, true requires that the job names its misfire policy."""
    grace: NotRequired[str]
    """A scheduled time that is late by less than this still runs and is not a misfire. Default 10s."""
    most: NotRequired[int]
    """With the policy all: the maximum number of catch-up runs; the newest are kept. By default, 100 after an outage, and no limit for waiting runs."""
    policy: NotRequired[Literal["once", "skip", "all"]]
    """Handling of missed scheduled times: once runs only the latest, skip runs none, and all runs each of them, limited by window and most. Default once."""
    window: NotRequired[str]
    """With the policy all: the maximum age of a missed time that still runs. By default, 24h for all but the latest time of an outage, and none for waiting runs."""


class Moved(TypedDict):
    messages: int
    """Number of messages affected."""


class MqAnswer(TypedDict):
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Headers of the reply."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""


class MqAskBody(TypedDict):
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    key: NotRequired[str]
    """Routing key of the request message."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    timeout: NotRequired[Duration]
    """Maximum time to wait for replies. Default 5s."""


class MqCallBody(TypedDict):
    answers: NotRequired[int]
    """Number of replies to wait for. If greater than 1, the replies received before the timeout are returned. Default 1."""
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    key: NotRequired[str]
    """Routing key of the request: dot-separated words, such as price.get."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    timeout: NotRequired[Duration]
    """Maximum time to wait for replies. Default 5s."""


class MqComparison(TypedDict):
    free_queues: int
    """Number of queues that can still be declared."""
    max_message_bytes: int
    """Maximum size of a message with its routing key and properties, in bytes."""
    results: list[DefinitionStatus]
    """One result for each definition."""


class MqDeadDeleteBody(TypedDict):
    all: NotRequired[bool]
    """Delete all dead letters that the group has when the request begins. Excludes ids."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: NotRequired[list[str]]
    """IDs of the dead letters to delete, from 1 to 1,000. Required unless all is set."""


class MqDeleted(TypedDict):
    revision: int
    """Store revision of the deletion."""


class MqEnqueueBody(TypedDict):
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000, without a key."""


class MqFinishBody(TypedDict):
    ids: list[str]
    """IDs of the prepared messages."""


MqGroup = TypedDict("MqGroup", {  # noqa: RUF100, UP013
    "acked": "int",
    "activity": "NotRequired[Activity]",
    "actor": "NotRequired[str]",
    "blocked": "int",
    "bytes": "int",
    "dead": "NotRequired[int]",
    "dead_bytes": "NotRequired[int]",
    "dead_dropped": "NotRequired[int]",
    "delayed": "NotRequired[int]",
    "delivered": "int",
    "dropped": "NotRequired[int]",
    "drops": "NotRequired[Drops]",
    "expired": "NotRequired[int]",
    "forwarded": "NotRequired[int]",
    "held": "int",
    "keeps_dead_letters": "NotRequired[bool]",
    "name": "str",
    "oldest": "NotRequired[str]",
    "oldest_due": "NotRequired[str]",
    "paused": "NotRequired[bool]",
    "prepared": "NotRequired[int]",
    "prepared_bytes": "NotRequired[int]",
    "published": "int",
    "queue": "NotRequired[str]",
    "ready": "int",
    "retried_bytes": "NotRequired[int]",
    "retrying": "int",
    "revision": "NotRequired[int]",
    "running": "int",
    "updated": "NotRequired[str]",
    "wait_reason": "NotRequired[Literal['queue_paused', 'group_paused', 'max_unacked', 'rate']]",
    "waiting": "int",
})


class MqGroupSetBody(TypedDict):
    paused: NotRequired[bool]
    """Set to true to pause delivery, or to false to resume it. The consumer group must exist, unless new is set."""


class MqMessage(TypedDict):
    ack_wait: NotRequired[str]
    """Time within which the message must be acknowledged."""
    asked: NotRequired[int]
    """Number of times that the producer group was asked for the outcome of a prepared message."""
    attempt: NotRequired[int]
    """Delivery attempt number, starting at 1."""
    blocked_by: NotRequired[str]
    """For a blocked message: the ID of the running or retrying message that has the same ordering key."""
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    death: NotRequired[Death]
    """Reason and time at which the message became a dead letter."""
    due: NotRequired[str]
    """Delivery time of a delayed message."""
    expires: NotRequired[str]
    """Time at which the message expires."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers."""
    holder: NotRequired[Holder]
    """Consumer that has received the message but not acknowledged it."""
    id: str
    """ID of the message, the same in all consumer groups."""
    key: NotRequired[str]
    """Routing key."""
    last_error: NotRequired[str]
    """Reason why the latest failed delivery has failed."""
    order: NotRequired[str]
    """Ordering key, in a topic with order_by. The consumer must process messages with the same value one at a time."""
    past: NotRequired[list[Attempt]]
    """Earlier failed delivery attempts."""
    priority: NotRequired[int]
    """Priority of the message."""
    producer: NotRequired[str]
    """Producer group of a prepared message."""
    properties: NotRequired[Any]
    """In lists of a queue's messages and dead letters: an object with the properties and typed headers of a message that was published over AMQP."""
    published: NotRequired[str]
    """Time at which the message was published."""
    receipt: NotRequired[str]
    """Receipt for this delivery, used to ack, retry, extend, reject or release the message."""
    reply_to: NotRequired[str]
    """Subject to send the reply to."""
    since: NotRequired[str]
    """Time at which the state began. For a ready or blocked message, the time since which it has waited for a consumer."""
    stack: NotRequired[str]
    """In lists of a queue's messages and dead letters: the innermost frames of the latest exception or panic in a handler, one on each line."""
    state: NotRequired[Literal["ready", "running", "retrying", "blocked", "delayed", "dead"]]
    """In lists of a queue's messages and dead letters: the state of the message in its consumer group."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    topic: str
    """Name of the topic. Empty if the message was published straight to a queue."""
    unique_id: NotRequired[str]
    """Deduplication ID set by the producer."""


class MqPolicySetBody(TypedDict):
    apply_to: NotRequired[Literal["all", "queues", "classic_queues", "quorum_queues", "exchanges"]]
    """Kind of objects. Default: all."""
    definition: Any
    """An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h."""
    pattern: str
    """Regular expression, which may match any part of a name."""
    priority: NotRequired[int]
    """Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0."""


class MqPrepareBody(TypedDict):
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000."""
    producer: NotRequired[str]
    """Producer group of the caller."""


class MqPublishBody(TypedDict):
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000."""
    producer: NotRequired[str]
    """Producer group of the caller."""


class MqPurgeBody(TypedDict):
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""


class MqQueueConfigureBody(TypedDict):
    settings: Any
    """An object with the keys of a policy, whose times are milliseconds or durations such as 1h. An empty one removes all settings."""


class MqQueueSetBody(TypedDict):
    ack_wait: NotRequired[Duration]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    back_off: NotRequired[Sequence[Duration]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[Duration]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    ttl: NotRequired[Duration]
    """Time after which an undelivered message expires. By default messages do not expire."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


class MqQueueChanges(TypedDict, total=False):
    """Changes to the fields of MqQueueSetBody. None restores a default."""
    ack_wait: Duration | None
    back_off: Sequence[Duration] | None
    dead_letters: Literal["keep", "drop"] | None
    dead_max_bytes: int | None
    dead_max_messages: int | None
    dead_retention: Duration | None
    dedupe_window: Duration | None
    description: str | None
    max_bytes: int | None
    max_deliveries: int | None
    max_messages: int | None
    max_unacked: int | None
    rate: int | None
    ttl: Duration | None
    when_full: Literal["refuse", "drop_oldest"] | None


class MqRedriveBody(TypedDict):
    all: NotRequired[bool]
    """Redeliver all dead letters that the group has when the request begins. True excludes ids, and false requires them."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: NotRequired[list[str]]
    """IDs of the dead letters to redeliver, from 1 to 1,000. A request with neither this field nor all selects all."""
    message: NotRequired[NewMessage]
    """Replacement message. Requires exactly one ID."""
    rate: NotRequired[float]
    """Maximum messages per second. 0 means no limit."""


class MqRejectBody(TypedDict):
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: list[str]
    """IDs of the messages, from 1 to 1,000."""
    reason: NotRequired[str]
    """Reason to record in the dead letters."""


class MqRetryBody(TypedDict):
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: list[str]
    """IDs of the messages, from 1 to 1,000."""


class MqSeekBody(TypedDict):
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    id: NotRequired[str]
    """Start at the message with this ID."""
    skip: NotRequired[bool]
    """Also delete the topic's earlier messages that the group has not consumed. Requires id or time."""
    time: NotRequired[str]
    """Start at the first message published at or after this time. If id and time are omitted, the replay starts at the oldest message."""
    topic: str
    """Topic whose messages to replay."""


class MqSettleBody(TypedDict):
    delay: NotRequired[Duration]
    """For retry: the delay before redelivery; immediate if omitted, and the queue's back_off or ack_wait if negative. For extend: the time needed; defaults to the queue's back_off or ack_wait."""
    late: NotRequired[bool]
    """For ack: the handlers have completed their work, so a receipt also counts if the message was delivered again or has used up its deliveries. It does not count after a redrive or a seek, on an exactly_once topic, or while another delivery is running and the message has an ordering key or its queue has max_unacked."""
    reason: NotRequired[str]
    """Reason to record in the message's delivery history."""
    receipts: list[str]
    """Receipts of the messages, from 1 to 1,000."""
    stack: NotRequired[str]
    """For retry and reject: the innermost frames of the handler's exception or panic. Each line is one frame, as function (file:line), and the innermost is first."""
    unstarted: NotRequired[list[str]]
    """With late: receipts of later deliveries of the same messages, which the consumer has and will not start before the response. They do not count as running."""


class MqTakeBody(TypedDict):
    ack_wait: NotRequired[Duration]
    """Time within which each message must be acknowledged. Defaults to the queue's ack_wait."""
    consumer_id: NotRequired[str]
    """Unique ID of the consumer's process. With it, a timeout counts as a crash, for which only the message that caused it becomes a dead letter. Set it only if the consumer settles every message. The consumer then gets the same timeout as an SDK; see the queue's ack_wait."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    lost_takes: NotRequired[int]
    """Number of requests directly before take_id that have failed. Messages that they received return to the queue at once, and the delivery is not counted."""
    max: NotRequired[int]
    """Maximum number of messages. Default 1."""
    member: NotRequired[str]
    """Name of the consumer, shown with its unacknowledged messages."""
    return_only: NotRequired[bool]
    """Return the messages of lost_takes, and receive none. It is for a consumer that stops."""
    take_id: NotRequired[int]
    """Number of this request, for lost_takes. Start each consumer at a random number, and add 1 for every request, also for a retry. Requires consumer_id."""
    wait: NotRequired[Duration]
    """Maximum time to wait for the first message. Default 0s (do not wait)."""


class MqTopicSetBody(TypedDict):
    alternate: NotRequired[str]
    """Topic that receives the messages that match no binding."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    keep_age: NotRequired[Duration]
    """Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits."""
    keep_bytes: NotRequired[int]
    """Maximum bytes retained for replay. Default 0 (no limit)."""
    keep_messages: NotRequired[int]
    """Maximum number of messages retained for replay. Default 0 (no limit)."""
    kind: NotRequired[Literal["queue", "log"]]
    """Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue."""
    level: NotRequired[Literal["at_least_once", "at_most_once", "exactly_once"]]
    """Delivery guarantee. Default at_least_once."""
    max_message_bytes: NotRequired[int]
    """Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it."""
    order_by: NotRequired[str]
    """Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none."""
    producers: NotRequired[list[str]]
    """Producer groups allowed to publish. Empty allows all."""


class MqTopicChanges(TypedDict, total=False):
    """Changes to the fields of MqTopicSetBody. None restores a default."""
    alternate: str | None
    dedupe_window: Duration | None
    description: str | None
    keep_age: Duration | None
    keep_bytes: int | None
    keep_messages: int | None
    kind: Literal["queue", "log"] | None
    level: Literal["at_least_once", "at_most_once", "exactly_once"] | None
    max_message_bytes: int | None
    order_by: str | None
    producers: list[str] | None


class MqVhostSetBody(TypedDict):
    default_queue_type: NotRequired[Literal["classic", "quorum"]]
    """Type of the durable AMQP queues that are declared without x-queue-type. Default: classic."""
    description: NotRequired[str]
    """Description for people."""
    max_bytes: NotRequired[int]
    """Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_connections: NotRequired[int]
    """Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_queues: NotRequired[int]
    """Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    tags: NotRequired[list[str]]
    """Labels for people."""


class MqWebhookSetBody(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    blocked: NotRequired[str]
    """In responses: why its messages wait, if its owner is gone or lacks a permission."""
    disabled: NotRequired[bool]
    """Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it."""
    error: NotRequired[str]
    """In responses: the reason why the endpoint receives no messages or fails all of them."""
    format: NotRequired[Literal["raw", "cloudevents"]]
    """Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str]]
    """Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged."""
    origin: NotRequired[str]
    """DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    parallel: NotRequired[int]
    """Maximum concurrent requests, from 1 to 100. Default 4."""
    paused_until: NotRequired[str]
    """In responses: the end of a pause that the endpoint requested with Retry-After."""
    previous_secret: NotRequired[str]
    """Second signing key for key rotation: requests carry both signatures. It is never returned."""
    queue_paused: NotRequired[bool]
    """In responses: whether its messages wait because its queue or its consumer group is paused."""
    rate: NotRequired[int]
    """Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit)."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned."""
    signed: NotRequired[bool]
    """Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged."""
    timeout: NotRequired[Duration]
    """Request timeout, from 100ms to 10m. Default 10s."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: str
    """URL that receives each message as a POST request. A 2xx response acknowledges the message."""


class Multiline(TypedDict):
    continuation: NotRequired[str]
    """Regular expression that matches every line of a record but the first."""
    end: NotRequired[str]
    """Regular expression that matches the last line of a record."""
    max_lines: NotRequired[int]
    """Lines above which a record is bad, 2 to 100,000. Default: 1,000."""
    start: NotRequired[str]
    """Regular expression that matches the first line of a record."""
    timeout: NotRequired[str]
    """How long a file must be unchanged before its last record counts as complete, 1s to 1h. Default: 5s."""


class NATS(TypedDict):
    address: NotRequired[str]
    """Address that clients connect to."""
    clustered: NotRequired[bool]
    """Whether the node has joined JetStream's cluster."""
    connections: list[NATSConnection]
    """Client connections. At most 1,000 are listed."""
    node: str
    """ID of the node."""
    routes: int
    """Number of route connections to the other nodes."""
    routes_port: NotRequired[int]
    """Port for routes from the other nodes."""
    serving: bool
    """Whether the listener accepts connections. A starting node first waits for the NATS listeners of the other nodes."""
    truncated: NotRequired[bool]
    """There are more connections than are listed."""


NATSConnection = TypedDict("NATSConnection", {  # noqa: RUF100, UP013
    "address": "str",
    "id": "int",
    "in": "int",
    "kind": "str",
    "language": "NotRequired[str]",
    "name": "NotRequired[str]",
    "out": "int",
    "pending_bytes": "int",
    "since": "str",
    "subscriptions": "int",
    "user": "NotRequired[str]",
    "version": "NotRequired[str]",
})


class NATSRequest(TypedDict):
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


class NamedChange(TypedDict):
    deleted: NotRequired[bool]
    """True if the resource was deleted."""
    name: str
    """Name of the changed resource."""


class NamedClaim(TypedDict):
    held: bool
    """Whether the caller holds the lock or leads the election."""
    holder: str
    """Name of the current holder. Empty if there is none."""
    lease: NotRequired[str]
    """Lease of the caller's claim, which the caller must keep alive. Absent if the claim was withdrawn along with its server-granted lease. In a read, the holder's lease."""
    name: str
    """Name of the lock or election."""
    own_token: NotRequired[int]
    """Fencing token of the caller's claim, whether held or waiting."""
    revision: int
    """Revision of the key-value store."""
    since: NotRequired[str]
    token: int
    """Fencing token of the current holder. 0 if there is none."""
    waiting: list[str]
    """Clients queued behind the holder."""


class NamedFigures(TypedDict):
    count: float
    """Estimated number of spans."""
    errors: float
    """Estimated number of failed spans."""
    name: str
    """Name of the service or operation."""
    p50: str
    """Median duration."""
    p95: str
    """95th percentile of the duration."""
    p99: str
    """99th percentile of the duration."""


class NamedSpec(TypedDict):
    after: NotRequired[list[Dependency]]
    """Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    concurrency: NotRequired[Literal["allow", "forbid", "replace", "queue"]]
    """Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    email: NotRequired[Email]
    """Send the output of runs by email. Requires the smtp settings."""
    keep_runs: NotRequired[int]
    """Minimum number of runs retained in the history. Default 100."""
    labels: NotRequired[dict[str, str]]
    """Labels for selecting jobs, such as team=shop."""
    late_after: NotRequired[str]
    """Delay after which a run is reported as late. Default 1m."""
    limits: NotRequired[list[str]]
    """Concurrency limits that the job shares with other jobs. They must exist."""
    misfire: NotRequired[Misfire]
    """Handling of missed scheduled times."""
    name: str
    """Name of the job."""
    on_lost: NotRequired[Literal["retry", "fail"]]
    """Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."""
    params: NotRequired[dict[str, str]]
    """Default parameters. A single run can override them."""
    queue_most: NotRequired[int]
    """With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."""
    retry: NotRequired[Retry]
    """Retry policy for failed runs."""
    routing: NotRequired[Routing]
    """Selection of the worker or host for each run."""
    schedule: NotRequired[Schedule]
    """Schedule of the job. A job with neither schedule nor after runs only on demand."""
    start_within: NotRequired[str]
    """Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."""
    target: Target
    """Action that each run performs."""
    timeout: NotRequired[str]
    """Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."""


class NamingEditBody(TypedDict):
    drain: NotRequired[bool]
    """Drain the instance: it gets no new requests and finishes those in progress."""
    metadata: NotRequired[dict[str, str]]
    """Metadata keys to set; an empty value removes the key."""
    offline: NotRequired[bool]
    """Take the instance offline, so that it gets no requests."""
    priority: NotRequired[int]
    """Failover priority: requests go only to the lowest number that has healthy instances. Default: 0."""
    reason: NotRequired[str]
    """Reason for the override, shown to other operators."""
    weight: NotRequired[float]
    """Weight that replaces the registered weight."""


class NamingHeartbeatBody(TypedDict):
    tokens: NotRequired[list[str]]
    """Tokens of the client's registrations. If the node is missing one of them, it returns register_again."""


class NamingHistory(TypedDict):
    changes: list[StatusChange]
    """Status changes, newest first."""


class NamingReportBody(TypedDict):
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    check: NotRequired[str]
    """Check name. Default: ttl."""
    client: NotRequired[str]
    """Client ID that the registration returned. If set, the report is rejected once another client has registered the instance."""
    output: NotRequired[str]
    """Output of the check. The first 8 KiB are kept."""
    status: Literal["passing", "warning", "critical"]
    """Result of the check."""


class NamingServiceSetBody(TypedDict):
    balance: NotRequired[Literal["weighted", "round_robin", "least_busy", "hash"]]
    """Load-balancing hint for clients. Default: weighted."""
    check: NotRequired[Check]
    """Default health check for instances that register without one."""
    description: NotRequired[str]
    """Description of the service, up to 256 bytes."""
    owner: NotRequired[str]
    """Person or team that owns the service."""
    protect: NotRequired[float]
    """Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."""


class NewKey(TypedDict):
    actor: NotRequired[str]
    """Who created the key."""
    created: str
    """When the key was created."""
    expires: NotRequired[str]
    """When the key expires."""
    key: str
    """Key ID. It is not secret."""
    secret: str
    """The key's secret. It cannot be retrieved again."""
    service: str
    """Service account name."""


class NewMessage(TypedDict):
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    id: NotRequired[str]
    """Deduplication ID chosen by the producer. A message with the same ID within the dedupe_window of the topic or queue is ignored as a duplicate."""
    key: NotRequired[str]
    """Routing key that bindings are matched against: dot-separated words, such as order.created. An AMQP exchange also accepts any text of up to 255 bytes."""
    priority: NotRequired[int]
    """Priority from 0 to 9, or to 255 for an AMQP exchange or queue. Higher priorities are delivered first."""
    reply_to: NotRequired[str]
    """Subject to send the reply to."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    ttl: NotRequired[Duration]
    """Time to live of the message. It applies if it is shorter than the queue's. An event log ignores it."""


class NewToken(TypedDict):
    actor: NotRequired[str]
    """Who created the token."""
    created: str
    """When the token was created."""
    expires: NotRequired[str]
    """When the token expires."""
    id: str
    """Token ID: the part after nqt_."""
    name: NotRequired[str]
    """Label that describes the token's purpose."""
    rules: NotRequired[list[str]]
    """Rules that restrict the token to a subset of its user's permissions."""
    token: str
    """The API token. Send it as Authorization: Bearer TOKEN. It cannot be retrieved again."""
    user: str
    """User whose permissions the token has."""
    warnings: NotRequired[list[str]]
    """The rules that probably match nothing, with the likely corrections."""


class NextBody(TypedDict):
    wait: NotRequired[Duration]
    """Alternative to the query parameter."""


class Node(TypedDict):
    address: str
    alive: bool
    applied_index: int
    behind: NotRequired[bool]
    """The node has not caught up since it started, or lags by more than cluster.dead_after."""
    clock_ahead: NotRequired[str]
    disk: NotRequired[Disk]
    http_address: NotRequired[str]
    id: str
    incarnation: NotRequired[str]
    lag: int
    lag_age: NotRequired[str]
    """Time since the node last was known to have applied all committed entries. On a follower that keeps up, it reaches cluster.peer_ping_interval."""
    last_seen: NotRequired[str]
    leader: bool
    maintenance: NotRequired[Maintenance]
    native_address: NotRequired[str]
    ready: bool
    reason: NotRequired[str]
    role: str
    software: NotRequired[str]
    state_hash: str
    supported_version: int


class NodeCertificate(TypedDict):
    authority: str
    """Pin of the CA that signed the certificate."""
    behind: NotRequired[bool]
    """Whether the node has yet to apply the latest step of a change."""
    id: str
    """Node ID."""
    until: str
    """When the certificate expires."""


class NodeHash(TypedDict):
    chain: NotRequired[str]
    content: NotRequired[str]
    id: str
    index: NotRequired[int]
    reason: NotRequired[str]
    verdict: str


class Notice(TypedDict):
    code: str
    """Name of the rule that raised the alert."""
    link: NotRequired[str]
    """Portal page on which the problem can be fixed."""
    remedy: str
    """How to fix the problem."""
    runbook: NotRequired[str]
    """Section of the manual that helps with the problem, such as docs/run/runbooks.md#node-down. The server has the pages of docs/ at /manual/."""
    severity: Literal["bad", "warn"]
    """Severity. bad: something is not working. warn: something may soon stop working."""
    since: str
    """When the problem started, as far as is known."""
    subject: str
    """Subject of the alert, such as a node ID."""
    text: str
    """Description of the problem."""


class NumgenCreateBody(TypedDict):
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    kind: NotRequired[str]
    """Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind."""
    options: NotRequired[Options]
    """Options for the chosen kind."""


class NumgenDecodeBody(TypedDict):
    id: str
    """The ID to decode."""
    kind: NotRequired[str]
    """Kind of the ID, if no generator is named."""
    options: NotRequired[Options]
    """Options for the kind, if no generator is named."""


class NumgenSetBody(TypedDict):
    allow_lower: NotRequired[bool]
    """Let a sequence go back, although it can then issue numbers a second time. A segment never goes back."""
    next: str
    """The next number, 1 or more. With reset, it applies to the current period."""


class NumgenUpdateBody(TypedDict):
    after_restore: NotRequired[str]
    """For segment and sequence, also in a format: jump or wait, for later restores. It does not end a wait that has begun."""
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    max_step: NotRequired[int]
    """For segment: maximum count of numbers per lease."""
    min_step: NotRequired[int]
    """For segment: minimum count of numbers per lease."""


class OlderStream(TypedDict):
    as_of: str
    """Time of the full backup to which it returns."""
    name: str
    """Name of the stream."""


class OnError(TypedDict):
    topic: str
    """Topic that receives each bad record, with the reason in the header nekoq-error."""


class Operation(TypedDict):
    delete: NotRequired[DeleteOperation]
    """Delete keys."""
    put: NotRequired[PutOperation]
    """Write a key."""
    range: NotRequired[RangeOperation]
    """Read keys."""
    txn: NotRequired[Txn]
    """A nested transaction."""


class OperationResult(TypedDict):
    delete: NotRequired[DeleteAnswer]
    """Result of a delete."""
    put: NotRequired[PutAnswer]
    """Result of a put."""
    range: NotRequired[RangeAnswer]
    """Result of a range read."""
    txn: NotRequired[Result]
    """Result of a nested transaction."""


class Options(TypedDict):
    after_restore: NotRequired[str]
    """For segment and sequence, also in a format: what the counter does after a restore that may have lost numbers. With jump, it skips far ahead. With wait, requests fail until the counter is set or a new reset period begins. Default: jump for a new generator; an existing one keeps its choice."""
    epoch: NotRequired[str]
    """For snowflake: the epoch from which time is counted, in RFC 3339. Default: 2018-03-21T13:30:00Z."""
    max_step: NotRequired[int]
    """For segment: maximum count of numbers per lease. Default: numgen.segment_max_step."""
    min_step: NotRequired[int]
    """For segment: minimum count of numbers per lease. Default: numgen.segment_min_step."""
    of: NotRequired[str]
    """For format: kind of the underlying numbers, whose options may also be set. Default: sequence."""
    period_start: NotRequired[str]
    """For format with reset: the first number of every period, 1 or more. To continue at a number in the current period only, set the next number instead. Default: 1."""
    reset: NotRequired[str]
    """For format over a sequence: how often the numbers restart: day, month or year. By default they never do."""
    sequence_bits: NotRequired[int]
    """For snowflake: bits for the sequence within a millisecond, 1 to 22. Default: 12."""
    start: NotRequired[str]
    """For segment and sequence: the first number, 1 or more. With reset, use period_start instead. Default: 1."""
    template: NotRequired[str]
    """For format: the ID template, made of literals, {n:8,base=36}, dates such as {yyyyMMdd}, and {check=luhn}."""
    time_bits: NotRequired[int]
    """For snowflake: bits for the time in milliseconds, 32 to 48. Default: 41."""
    time_zone: NotRequired[str]
    """For format: IANA time zone of the dates. Default: UTC."""
    worker_bits: NotRequired[int]
    """For snowflake: bits for the worker number, 1 to 16. 0 selects the default, which is 10."""


class Origin(TypedDict):
    area: str
    """Name of the area."""
    gray: NotRequired[str]
    """Canary release that the client was selected for."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    release: NotRequired[int]
    """Number of the release."""
    via: Literal["own", "quoted", "global"]
    """Source of the value: own (the group itself), quoted (an included group) or global (the global group)."""


class Outcome(TypedDict):
    problems: NotRequired[list[str]]
    """Warnings about references, in these items or in those that refer to them."""
    revision: int
    """Store revision of the change. 0 if nothing was written."""
    steps: list[WarehouseStep]
    """Outcome for each item."""


class Output(TypedDict):
    stderr: NotRequired[str]
    """Standard error."""
    stdout: NotRequired[str]
    """Standard output, or the processor's reply."""
    truncated: NotRequired[bool]
    """True if a stream exceeded 1 MiB, so that only its last 1 MiB was kept."""


class Overview(TypedDict):
    drafts: int
    """Number of items with a draft."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    gray: int
    """Number of items with canary releases."""
    groups: list[GroupCount]
    """Groups that have items or settings, sorted by name."""
    items: int
    """Number of items."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    scheduled: int
    """Number of items with a scheduled release."""


class PackageFile(TypedDict):
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""
    size: int
    """Size in bytes."""


class PackageList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    packages: list[StoredPackage]
    """Packages in the order of their hashes."""


class Part(TypedDict):
    name: str
    value: str


class PasswordRequest(TypedDict):
    new: str
    """New password, up to 1,024 bytes."""
    old: str
    """Current password."""


class PauseRequest(TypedDict):
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    below: NotRequired[bool]
    """With job: also select all downstream jobs, to pause or resume a whole dependency graph."""
    job: NotRequired[str]
    """Select only this job, in area or else in the root area."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    paused: bool
    """Set to true to pause the jobs, or to false to resume them."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""


class Paused(TypedDict):
    jobs: list[JobName]
    """Jobs whose state changed."""
    revision: NotRequired[int]
    """Store revision of the change. 0 if nothing changed."""


class PeerSession(TypedDict):
    id: str
    """ID of the session. Whoever knows it can use or close the session."""


class PeerStream(TypedDict):
    current: list[str]
    """Nodes that respond and have an up-to-date copy."""
    may_fail: int
    """How many more of its nodes may fail before the stream or one of its consumers stops."""
    name: str
    """Name of the stream or event log."""
    replicas: list[str]
    """Nodes to which the stream is assigned; empty if they are unknown."""
    single_consumers: NotRequired[list[SingleConsumer]]
    """Durable consumers with one replica, although the stream has more; at most one for each node."""
    state: Literal["healthy", "under_replicated", "no_leader", "lost"]
    """Replication state."""
    wanted: int
    """Number of replicas that the stream should have."""


Pending = TypedDict("Pending", {  # noqa: RUF100, UP013
    "bytes": "int",
    "delayed": "int",
    "prepared": "int",
})


Period = TypedDict("Period", {  # noqa: RUF100, UP013
    "from": "str",
    "full_backups": "int",
    "to": "str",
})


class Pipeline(TypedDict):
    backlog: NotRequired[int]
    """Records that wait in a queue or Kafka topic."""
    blocking: NotRequired[int]
    """Bad records that keep tasks from running. Included in counts.errors."""
    converts_amqp: NotRequired[bool]
    """Whether the pipeline turns AMQP messages into events with text headers, because its keep_amqp is false."""
    copying: NotRequired[bool]
    """Whether a copy is under way."""
    counts: Counts
    """Totals since the last reset."""
    desired: Literal["running", "stopped"]
    """State that the user has set."""
    id: str
    """Random ID, assigned at creation."""
    lag: str
    """Age of the oldest change that is not committed yet. 0 means unknown during a copy and outside the state running, unless queue_empty is set."""
    last_error: NotRequired[str]
    """Most recent error, even if the task has recovered."""
    last_error_at: NotRequired[str]
    """Time of last_error."""
    name: str
    """Name of the pipeline."""
    owner: NotRequired[str]
    """User who applied the pipeline last, and whose permissions it needs."""
    queue_empty: NotRequired[bool]
    """Whether the source is a queue that has no messages."""
    rate: float
    """Records read per second, since the previous heartbeat."""
    read: NotRequired[Timing]
    """Time to read a batch, including the wait for records."""
    reason: NotRequired[str]
    """Why the state is pending or failed. If it is running, what it waits for, or the limit that its steps keep exceeding."""
    retained_bytes: NotRequired[int]
    """Bytes of the database's log that the replication slot holds back."""
    revision: int
    """Store revision of the last change of the definition."""
    spec: Spec
    """The definition, with confidential values hidden."""
    state: Literal["pending", "starting", "running", "stopped", "complete", "failed"]
    """Observed state."""
    steps: NotRequired[Timing]
    """Time that the steps take for a batch."""
    tasks: list[TaskStatus]
    """Status of each task."""
    unread_bytes: NotRequired[int]
    """Bytes of the source's files that are not committed yet."""
    waiting: NotRequired[str]
    """What the source or the sink waits for while it holds records back."""
    write: NotRequired[Timing]
    """Time to write and commit a batch."""


class PipelineFile(TypedDict):
    revision: int
    """Store revision of the definition."""
    text: str
    """The definition in YAML, with confidential values hidden."""


class PipelineHistory(TypedDict):
    samples: list[PipelineSample]
    """Up to 360 samples, 10 seconds apart, oldest first."""


class PipelineItem(TypedDict):
    accept: NotRequired[list[str]]
    """Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files."""
    keep_amqp: NotRequired[bool]
    """Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true."""
    labels: NotRequired[dict[str, str]]
    """The pipeline runs only on runtimes that have all of these labels."""
    mode: NotRequired[Literal["copy", "follow", "copy_and_follow"]]
    """copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both."""
    name: str
    """Name of the pipeline."""
    on_error: NotRequired[OnError]
    """Where bad records go. By default a bad record fails the task."""
    parallel: NotRequired[int]
    """Number of tasks for a queue source, 1 to 64. Defaults to 1."""
    sink: Sink
    """Where records go."""
    source: Source
    """Where records come from. Changing it requires a reset, except for tables, columns and credentials."""
    steps: NotRequired[list[PipelinesStep]]
    """Steps that each record passes, in order."""


class PipelineList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    pipelines: list[Pipeline]
    """Pipelines, by name."""


class PipelinePreview(TypedDict):
    needs_reset: NotRequired[bool]
    """Whether the definition can only be applied with a reset."""
    problem: NotRequired[str]
    """Why the definition cannot be applied."""
    spec: Spec
    """The file's definition, ready to be applied."""
    text: str
    """The file in the layout in which the server returns files, for a diff."""


class PipelineSample(TypedDict):
    lag: NotRequired[str]
    """Age of the oldest change that was not committed. Absent if unknown."""
    rate: NotRequired[float]
    """Records read and committed per second since the previous sample. Absent if unknown."""
    time: str
    """Time of the sample."""


class PipelinesApplied(TypedDict):
    fields: NotRequired[list[FieldChange]]
    """In a dry run, the fields that differ from the stored definition."""
    outcome: Literal["created", "updated", "unchanged"]
    """What the request did, or would do in a dry run."""
    pipeline: Pipeline
    """The pipeline after the request."""
    warnings: NotRequired[list[str]]
    """Effects of the definition that may be unintended."""


class PipelinesApplyBody(TypedDict):
    accept: NotRequired[list[str]]
    """Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files."""
    dry_run: NotRequired[bool]
    """Validate the definition and report the outcome without storing it."""
    if_revision: NotRequired[int]
    """Apply only if the pipeline is at this revision. 0 requires that it does not exist."""
    keep_amqp: NotRequired[bool]
    """Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true."""
    labels: NotRequired[dict[str, str]]
    """The pipeline runs only on runtimes that have all of these labels."""
    mode: NotRequired[Literal["copy", "follow", "copy_and_follow"]]
    """copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both."""
    on_error: NotRequired[OnError]
    """Where bad records go. By default a bad record fails the task."""
    parallel: NotRequired[int]
    """Number of tasks for a queue source, 1 to 64. Defaults to 1."""
    reset: NotRequired[bool]
    """Forget the position and start over. Required when the source or the mode changes."""
    sink: Sink
    """Where records go."""
    source: Source
    """Where records come from. Changing it requires a reset, except for tables, columns and credentials."""
    steps: NotRequired[list[PipelinesStep]]
    """Steps that each record passes, in order."""


class PipelinesDeleted(TypedDict):
    leftovers: NotRequired[list[str]]
    """What could not be removed from databases, and how to remove it."""


class PipelinesDifference(TypedDict):
    key: str
    """Table and primary key of a row, or the ID of an event."""
    kind: Literal["missing", "extra", "different"]
    """missing from the sink, extra in the sink, or different."""


class PipelinesPreviewBody(TypedDict):
    if_revision: NotRequired[int]
    """Revision that the pipeline must be at. 0 requires that it does not exist."""
    text: str
    """Pipeline file in YAML or JSON, with this pipeline alone."""


class PipelinesProblem(TypedDict):
    field: str
    """Part of the definition that it concerns, such as source.postgres.tables."""
    fix: NotRequired[str]
    """How to fix it, such as an SQL statement."""
    message: str
    """What is wrong."""


class PipelinesRecopyBody(TypedDict):
    tables: list[str]
    """Tables or patterns, written as in the source's definition."""


class PipelinesSkipBody(TypedDict):
    fingerprint: str
    """Fingerprint of the bad record, so that no other record is skipped by mistake."""


class PipelinesStep(TypedDict):
    constant: NotRequired[Any]
    """Replaces the data with this JSON value."""
    filter: NotRequired[Any]
    """Keeps the records that match this EventBridge pattern."""
    jq: NotRequired[str]
    """jq program over the event. Each result becomes the data of one record."""
    original: NotRequired[bool]
    """Sets the data to what the source read."""
    plugin: NotRequired[Plugin]
    """Passes the records through a plug-in of the runtime."""
    route: NotRequired[list[Route]]
    """The first rule that matches names the topic, in place of the sink's."""
    template: NotRequired[Any]
    """Replaces the data with this JSON value, in which JSONPath expressions are filled in from the event."""


class PipelinesVerifyAfterBody(TypedDict):
    after: str
    """The field next of an earlier response, or 0 for the first differences."""


class Plugin(TypedDict):
    config: NotRequired[Any]
    """Settings for the plug-in, as any JSON value."""
    name: str
    """Name that the runtime gives the plug-in."""
    secrets: NotRequired[dict[str, Credential]]
    """Confidential settings for the plug-in."""


class Point(TypedDict):
    count: float
    """Estimated number of spans."""
    errors: float
    """Estimated number of failed spans."""
    p50: str
    """Median duration."""
    p95: str
    """95th percentile of the duration."""
    p99: str
    """99th percentile of the duration."""
    time: str
    """Start of the step."""


class Policy(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    apply_to: NotRequired[Literal["all", "queues", "classic_queues", "quorum_queues", "exchanges"]]
    """Kind of objects. Default: all."""
    definition: Any
    """An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h."""
    name: str
    """Name of the policy."""
    operator: NotRequired[bool]
    """Whether it is an operator policy, which caps the limits of queues and of other policies."""
    pattern: str
    """Regular expression, which may match any part of a name."""
    priority: NotRequired[int]
    """Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change."""
    vhost: NotRequired[str]
    """Virtual host of the policy. Default: /."""


class PolicyItem(TypedDict):
    apply_to: NotRequired[Literal["all", "queues", "classic_queues", "quorum_queues", "exchanges"]]
    """Kind of objects. Default: all."""
    definition: Any
    """An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h."""
    name: str
    """Name of the policy."""
    operator: NotRequired[bool]
    """Whether it is an operator policy, which caps the limits of queues and of other policies."""
    pattern: str
    """Regular expression, which may match any part of a name."""
    priority: NotRequired[int]
    """Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0."""
    vhost: NotRequired[str]
    """Virtual host of the policy. Default: /."""


class PolicyList(TypedDict):
    applying: NotRequired[bool]
    """Whether the last change has yet to reach some queues or exchanges."""
    policies: list[Policy]
    """Policies and then operator policies, each sorted by name."""


class Polled(TypedDict):
    cancel: NotRequired[list[str]]
    """Runs that the worker must stop, because they were cancelled, timed out or were reassigned."""
    refused: NotRequired[list[RefusedRun]]
    """Results that were rejected."""
    runs: NotRequired[list[Assignment]]
    """Newly assigned runs."""
    timeouts: NotRequired[list[RunTimeout]]
    """Timeouts that replace those of the assignments, if the poll has set timeouts."""


class Port(TypedDict):
    name: str
    """Port name, such as grpc: 1 to 63 letters, digits and -."""
    port: int
    """Port number."""


class Preview(TypedDict):
    times: list[DueTime]
    """Next scheduled times. There are fewer than requested if the schedule ends."""
    warning: NotRequired[str]
    """Why the schedule may not do what its author expects: the years of a Quartz expression have passed."""
    words: str
    """Description of the schedule in plain language."""


PreviewRequest = TypedDict("PreviewRequest", {  # noqa: RUF100, UP013
    "area": "NotRequired[str]",
    "count": "NotRequired[int]",
    "from": "NotRequired[str]",
    "job": "NotRequired[str]",
    "lang": "NotRequired[Literal['en', 'zh']]",
    "schedule": "NotRequired[Schedule]",
})


class Problem(TypedDict):
    code: str
    """Stable, machine-readable error code."""
    detail: str
    """Explanation of this error, with the field, value and limit."""
    error: NotRequired[str]
    """OAuth error code (RFC 6749, section 5.2). Only at /v1/auth/token."""
    error_description: NotRequired[str]
    """Copy of detail for OAuth libraries. Only at /v1/auth/token."""
    errors: NotRequired[list[ProblemDetail]]
    """Details of each individual error."""
    instance: NotRequired[str]
    """Path of the request."""
    request_id: NotRequired[str]
    """Request ID, also in the X-Request-Id header and the server log."""
    retryable: bool
    """Whether the request can be retried unchanged."""
    status: int
    """HTTP status code."""
    title: str
    """Summary of the error code."""
    type: str
    """URI reference of the code's documentation."""


class ProblemDetail(TypedDict):
    field: NotRequired[str]
    """Name of the invalid field, parameter or setting."""
    help: NotRequired[str]
    """Advice on how to fix the error."""
    limit: NotRequired[str]
    """Constraint that the value must satisfy."""
    value: NotRequired[str]
    """Rejected value, truncated if long."""


class Progress(TypedDict):
    done: NotRequired[bool]
    """True in the last message."""
    results: list[HostsResult]
    """Final results that this stream has not sent yet."""
    total: int
    """Number of selected hosts."""


class PublicKeys(TypedDict):
    keys: list[AccessKey2]
    """The current and upcoming signing keys, and earlier keys whose tokens are still valid."""


class PublishDraftsRequest(TypedDict):
    as_seen: NotRequired[bool]
    """If the caller has looked at one of the drafts that need review, fail unless it has looked at all of them as they are now. Also fail if a draft that it has seen in their groups is gone."""
    at: NotRequired[str]
    """Schedule the release for this time (RFC 3339) instead of publishing immediately."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes. Defaults to each draft's comment."""
    force: NotRequired[bool]
    """Publish even if that undoes later releases or breaks references. With at: schedule even stale drafts, and replace scheduled releases. This is audited."""
    items: list[DraftOf]
    """Items whose drafts to publish."""


class Published(TypedDict):
    duplicates: NotRequired[int]
    """Number of messages ignored as duplicates."""
    duplicates_at: NotRequired[list[int]]
    """Zero-based indexes of the duplicates."""
    ids: list[str]
    """ID of each message. A duplicate has the ID of the original."""
    revision: int
    """Store revision of the publish."""
    unrouted: NotRequired[int]
    """Number of messages that were not routed to any queue."""
    unrouted_at: NotRequired[list[int]]
    """Zero-based indexes of the unrouted messages."""


class PutAnswer(TypedDict):
    create_revision: int
    """Revision at which the key was created."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    prev: NotRequired[Key]
    """Previous version of the key, if requested."""
    revision: int
    """Revision of the write."""
    version: int
    """Number of puts since the key was created, starting at 1."""


class PutOperation(TypedDict):
    ignore_lease: NotRequired[bool]
    """Keep the current lease. The key must exist."""
    ignore_value: NotRequired[bool]
    """Keep the current value. The key must exist."""
    key: str
    """Key to write."""
    lease: NotRequired[str]
    """ID of the lease to attach the key to."""
    prev: NotRequired[bool]
    """Return the previous version of the key."""
    text: NotRequired[str]
    """Value as UTF-8 text, as an alternative to value."""
    ttl: NotRequired[str]
    """Delete the key after this time, such as 30s. Cannot be combined with lease."""
    value: NotRequired[str]
    """Value in base64."""


class Queue(TypedDict):
    ack_wait: NotRequired[str]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    amqp: NotRequired[AMQPQueue]
    """Declaration of a queue that an AMQP client created. Its limits apply in addition to the others, and an update keeps it."""
    back_off: NotRequired[list[str]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[str]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[str]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    groups: list[MqGroup]
    """Consumer groups of the queue. The group without a name is the default group."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    name: str
    """Name of the queue."""
    paused: NotRequired[bool]
    """Whether the queue is paused: it accumulates messages, and none of its consumer groups delivers any. An update keeps it."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    ttl: NotRequired[str]
    """Time after which an undelivered message expires. By default messages do not expire."""
    updated: NotRequired[str]
    """Time of the last change."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


class QueueItem(TypedDict):
    ack_wait: NotRequired[str]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    back_off: NotRequired[list[str]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[str]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[str]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    groups: NotRequired[list[str]]
    """Consumer groups to create. Others stay, except for an unused default group. An empty name is the default group."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    name: str
    """Name of the queue; in another virtual host, amq.vhost/HOST/NAME."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    settings: NotRequired[Any]
    """Keys of a policy that apply to this queue alone."""
    ttl: NotRequired[str]
    """Time after which an undelivered message expires. By default messages do not expire."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


class QueueList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    queues: list[Queue]
    """Queues, sorted by name."""


class QueueWaiting(TypedDict):
    area: str
    """Name of the area."""
    queue: str
    """Name of the worker queue."""
    waiting: int
    """Number of waiting runs."""
    workers: int
    """Number of workers that serve the queue."""


class Quorum(TypedDict):
    alive: int
    may_fail: int
    needed: int
    state: str
    voters: int


class Quota(TypedDict):
    if_limits: NotRequired[list[int]]
    """Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit."""
    max_bytes: NotRequired[int]
    """Maximum total size of the keys and their current values, in bytes."""
    max_keys: NotRequired[int]
    """Maximum number of keys."""
    max_watches: NotRequired[int]
    """Maximum open watches per node."""
    new: NotRequired[bool]
    """Fail if the prefix already has a quota."""
    prefix: str
    """Key prefix that the quota applies to. Empty means all keys."""
    write_rate: NotRequired[int]
    """Maximum puts per second."""


class QuotaItem(TypedDict):
    max_bytes: NotRequired[int]
    """Maximum total size of the keys and their current values, in bytes. Default: no limit."""
    max_keys: NotRequired[int]
    """Maximum number of keys. Default: no limit."""
    max_watches: NotRequired[int]
    """Maximum open watches per node. Default: no limit."""
    prefix: str
    """Key prefix that the quota applies to. Empty means all keys."""
    write_rate: NotRequired[int]
    """Maximum puts per second. Default: no limit."""


class QuotaList(TypedDict):
    quotas: list[QuotaUse]
    """Quotas, sorted by prefix."""


QuotaUse = TypedDict("QuotaUse", {  # noqa: RUF100, UP013
    "bytes": "int",
    "history_bytes": "int",
    "if_limits": "NotRequired[list[int]]",
    "keys": "int",
    "max_bytes": "NotRequired[int]",
    "max_keys": "NotRequired[int]",
    "max_watches": "NotRequired[int]",
    "new": "NotRequired[bool]",
    "prefix": "str",
    "watches": "int",
    "write_rate": "NotRequired[int]",
})


class RangeAnswer(TypedDict):
    count: int
    """Number of keys in the range, regardless of the limit."""
    items: list[Key]
    """Matching keys."""
    more: bool
    """Whether the limit omitted further keys."""


class RangeOperation(TypedDict):
    all: NotRequired[bool]
    """Select all keys."""
    count_only: NotRequired[bool]
    """Return only the number of keys."""
    end: NotRequired[str]
    """End of the range (exclusive). Requires start."""
    key: NotRequired[str]
    """Select a single key."""
    keys_only: NotRequired[bool]
    """Omit the values."""
    limit: NotRequired[int]
    """Maximum number of keys to return. 0 returns all."""
    order: NotRequired[Literal["ascending", "descending"]]
    """Sort order."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    revision: NotRequired[int]
    """Read at this revision."""
    sort_by: NotRequired[Literal["key", "version", "create_revision", "mod_revision", "value"]]
    """Attribute to sort the keys by."""
    start: NotRequired[str]
    """First key of the range (inclusive)."""


class RateSample(TypedDict):
    acked: float
    """Acknowledgements per second."""
    delivered: float
    """Deliveries per second, including redeliveries."""
    published: float
    """Messages per second that the group received from topics, including replays."""
    time: str
    """End of the sampled interval."""


class Rates(TypedDict):
    samples: list[RateSample]
    """Samples, oldest first."""


class RedirectRequest(TypedDict):
    address: NotRequired[str]
    """Redirect only connections from this address or network, such as 10.2.0.0/16. An address with a port selects one connection."""
    name: NotRequired[str]
    """Redirect only this user's connections."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


class Redirected(TypedDict):
    clients: int
    """Number of connections that were told to reconnect."""


RefuseRequest = TypedDict("RefuseRequest", {  # noqa: RUF100, UP013
    "address": "NotRequired[str]",
    "for": "Duration",
    "name": "NotRequired[str]",
    "node": "NotRequired[str]",
})


class Refused(TypedDict):
    code: str
    """Error code: stale_token if the message was redelivered to another consumer, or not_found if it was already acknowledged, expired or purged."""
    receipt: str
    """The rejected receipt."""


class RefusedClient(TypedDict):
    address: NotRequired[str]
    """Blocked address or network."""
    name: NotRequired[str]
    """Blocked user."""
    node: str
    """Node that blocks the client."""
    until: str
    """When the block expires."""


class RefusedRun(TypedDict):
    code: str
    """Error code: stale_token if the run has been reassigned, or not_found if it no longer exists."""
    message: str
    """Description of the error."""
    run: str
    """ID of the run."""


class RegisterRequest(TypedDict):
    client: NotRequired[str]
    """Client ID of the process, whose heartbeats keep all its instances alive. Default: one client per instance, derived from its area, service and ID."""
    forever: NotRequired[bool]
    """Require no heartbeats: the instances stay until they are deregistered or a health check removes them."""
    instances: list[Registration]
    """Instances to register, 1 to 1,000."""
    new: NotRequired[bool]
    """Fail if one of the instances already exists. Only for persistent instances."""
    remove_after: NotRequired[Duration]
    """Time without a heartbeat after which the client's instances are removed. Default: 30s."""
    tokens: NotRequired[list[str]]
    """Tokens of the client's earlier registrations of these instances, in the same order. If set, an instance stays with a client that has registered it since."""
    unhealthy_after: NotRequired[Duration]
    """Time without a heartbeat after which the client's instances become critical. Default: 15s."""


class Registered(TypedDict):
    instances: list[RegisteredInstance]
    """Registered instances, in request order."""
    interval: str
    """Interval at which to send heartbeats."""


class RegisteredInstance(TypedDict):
    area: str
    """Area of the service."""
    client: str
    """ID of the client to which the instance belongs. Its heartbeats keep an ephemeral instance alive."""
    id: str
    """Instance ID."""
    service: str
    """Service name."""
    token: NotRequired[str]
    """Token that identifies this registration in heartbeats."""


class Registration(TypedDict):
    addresses: NotRequired[list[str]]
    """IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    checks: NotRequired[list[Check]]
    """Health checks, up to 64. The worst result determines the instance's status."""
    data: NotRequired[str]
    """Opaque application data, up to 64 KiB."""
    disabled: NotRequired[bool]
    """Keep the instance registered but send it no requests."""
    id: NotRequired[str]
    """Instance ID, unique within the service and area. Default: the first address and the port."""
    metadata: NotRequired[dict[str, str]]
    """Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes)."""
    persistent: NotRequired[bool]
    """Keep the instance until it is deregistered, regardless of its client. Changing it requires a leader, and health checks determine its status."""
    port: NotRequired[int]
    """Main port of the instance. Default: the first entry of ports."""
    ports: NotRequired[list[Port]]
    """Named ports, up to 64."""
    service: str
    """Service name: 1 to 255 letters, digits, . _ - : or $; case-insensitive."""
    tags: NotRequired[list[str]]
    """Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total."""
    version: NotRequired[str]
    """Version of the application, such as 1.4.2."""
    weight: NotRequired[float]
    """Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests."""
    zone: NotRequired[str]
    """Zone in which the instance runs; callers in the same zone prefer it."""


Release = TypedDict("Release", {  # noqa: RUF100, UP013
    "actor": "str",
    "by": "Literal['publish', 'schedule', 'rollback', 'promote', 'import', 'clone', 'delete']",
    "comment": "NotRequired[str]",
    "escapes": "NotRequired[bool]",
    "filters": "NotRequired[bool]",
    "from": "NotRequired[int]",
    "gray": "NotRequired[str]",
    "hash": "str",
    "imported": "NotRequired[bool]",
    "number": "int",
    "references": "NotRequired[bool]",
    "revision": "int",
    "secret": "NotRequired[bool]",
    "size": "int",
    "time": "str",
    "type": "str",
})


class ReleaseList(TypedDict):
    releases: list[HostsRelease]
    """Releases, newest first."""


class ReplyRequest(TypedDict):
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    reply_to: str
    """The reply_to of the request message."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""


class Request(TypedDict):
    steps: list[Step]
    """Steps to run, in order. Maximum txn.max_steps."""


class RestartSpec(TypedDict):
    memory: NotRequired[str]
    """Restart when all processes of the app together use more memory than this, such as 512MiB."""
    on_change: NotRequired[list[str]]
    """Restart when one of these files changes. Absolute paths."""
    unhealthy: NotRequired[int]
    """Restart after this many failed checks in a row. By default failed checks only take the instance out of discovery."""


class RestoreBindingRequest(TypedDict):
    arguments: NotRequired[str]
    """Field table of the arguments, in base64."""
    key: NotRequired[str]
    """Binding key, in base64."""
    queue: str
    """Name of the queue."""
    topic: str
    """Name of the topic."""


RestoreMessagesRequest = TypedDict("RestoreMessagesRequest", {  # noqa: RUF100, UP013
    "created": "NotRequired[int]",
    "dropped": "NotRequired[int]",
    "dry_run": "NotRequired[bool]",
    "group": "NotRequired[str]",
    "list": "Literal['queued', 'delayed', 'dead']",
    "messages": "list[BackupMessage]",
    "offset": "NotRequired[int]",
    "queue": "str",
    "source": "NotRequired[int]",
})


class RestoreQueueRequest(TypedDict):
    ack_wait: NotRequired[Duration]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    amqp: NotRequired[AMQPDeclaration]
    """Set if an AMQP client declared the queue."""
    back_off: NotRequired[Sequence[Duration]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[Duration]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    groups: NotRequired[dict[str, bool]]
    """Whether each consumer group is paused, by its name."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    paused: NotRequired[bool]
    """Whether the queue is paused."""
    queue: str
    """Name of the queue."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    ttl: NotRequired[Duration]
    """Time after which an undelivered message expires. By default messages do not expire."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


class RestoredMessages(TypedDict):
    outcomes: list[str]
    """For each message: restored, missing (a dry run, or no room), present, consumed or cancelled."""


class Result(TypedDict):
    results: list[OperationResult]
    """Result of each operation that ran, in order."""
    revision: int
    """Revision of the key-value store. If the transaction changed a key, this is the revision of that change."""
    store_revision: int
    """Global store revision, shared by all services."""
    succeeded: bool
    """Whether all conditions were true."""


class ResultList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    results: list[HostsResult]
    """Results in the order of the hosts' names."""


class Resumed(TypedDict):
    was_held: bool
    """False if the cluster was already active."""


class Retry(TypedDict):
    max_wait: NotRequired[str]
    """Maximum delay between retries. Default 1h."""
    most: NotRequired[int]
    """Maximum retries after the first attempt. Default 0."""
    wait: NotRequired[str]
    """Delay before the first retry. It doubles with each further retry, plus up to 25% random jitter. Default 10s."""


class Revocation(TypedDict):
    cascade: bool
    """Whether they were revoked too."""
    created: list[AccessCredential]
    """The credentials that the token created, directly or through others. Only an administrator of all users sees those of other users."""


class Role(TypedDict):
    built_in: NotRequired[bool]
    """Whether the role is built in and so cannot be changed."""
    description: NotRequired[str]
    """Description of the role."""
    etcd_rules: NotRequired[int]
    """Number of entries at the end of rules that were granted through the etcd API."""
    name: str
    """Role name."""
    rules: list[str]
    """The role's rules, including permissions granted through the etcd API."""
    warnings: NotRequired[list[str]]
    """The rules that probably match nothing, with the likely corrections."""


class RoleItem(TypedDict):
    description: NotRequired[str]
    """Description of the role."""
    name: str
    """Role name."""
    rules: NotRequired[list[str]]
    """The role's rules, such as allow read,write key/app/*"""


class RoleList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    roles: list[Role]
    """Roles, sorted by name."""


class Rollback(TypedDict):
    deleted: int
    """Number of keys deleted."""
    deleted_keys: NotRequired[list[str]]
    """Dry run only: the first keys that would be deleted."""
    keys: NotRequired[list[str]]
    """Dry run only: the first keys that would be written."""
    put: int
    """Number of keys written."""
    revision: int
    """Revision of the key-value store that the response reflects."""
    stale: NotRequired[Lag]
    store_revision: int
    """Global store revision, shared by all services."""


class RollbackRequest(TypedDict):
    all: NotRequired[bool]
    """Select all keys."""
    dry_run: NotRequired[bool]
    """Return the number of keys that would change, and the first of them, without changing anything."""
    end: NotRequired[str]
    """End of the range (exclusive). Requires start."""
    if_unchanged_since: NotRequired[int]
    """Fail if one of the keys changed after this key revision, such as that of a dry run."""
    key: NotRequired[str]
    """Select a single key."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    revision: NotRequired[int]
    """Key revision to restore the keys to."""
    start: NotRequired[str]
    """First key of the range (inclusive)."""
    store_revision: NotRequired[int]
    """Store revision to restore the keys to, instead of revision."""


class Rollout(TypedDict):
    note: NotRequired[str]
    """What the rollout is waiting for, or why it began."""
    phase: Literal["staging", "canary", "batches"]
    """Current phase."""
    release: int
    """Number of the release that hosts are moving to."""
    started: str
    """When the rollout began."""
    updated: int
    """Number of hosts that have finished."""


class RotateRequest(TypedDict):
    now: NotRequired[bool]
    """Rotate immediately and invalidate all access tokens."""


class Route(TypedDict):
    topic: str
    """Topic for the records that match."""
    when: Any
    """EventBridge pattern."""


class Routing(TypedDict):
    key: NotRequired[str]
    """With the mode hash: the template of the hash key. Defaults to the job's name."""
    mode: NotRequired[Literal["any", "round_robin", "random", "weighted", "hash", "least_busy", "first", "failover", "all", "shard"]]
    """Selection of the worker or host. any and least_busy: the one with the most free capacity. weighted: at random, by weight. hash: the same one for the same key while it is available. first: only the oldest one. failover: the first one with free capacity. all: every one, as parts of one run. shard: one for each shard of the run. Default any."""
    shards: NotRequired[int]
    """With the mode shard: the number of shards. Defaults to the number of workers when the run starts."""


class Rule(TypedDict):
    ips: NotRequired[list[str]]
    """Client addresses or ranges, such as 10.1.2.3, 10.0.0.0/8 or 10.0.0.1-10.0.0.9. The client must match one of them."""
    labels: NotRequired[dict[str, list[str]]]
    """Required labels. For each label, the client must have one of the listed values."""
    percent: NotRequired[float]
    """Percentage of clients to select, from 0.01 to 100, by a stable hash of the client name. Default: all that match the other fields."""


class RuleList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    rules: list[AlertsRule]
    """Rules, by name."""


class Run(TypedDict):
    area: str
    """Area of the job."""
    attempt: NotRequired[int]
    """Number of the latest attempt, starting at 1."""
    cause: Literal["schedule", "hand", "backfill", "dependency"]
    """Trigger of the run."""
    count: NotRequired[int]
    """Number of scheduled times that this entry covers, if more than one."""
    due: str
    """Scheduled time of the run."""
    ended: NotRequired[str]
    """End time of the run."""
    job: str
    """Name of the job."""
    late: NotRequired[str]
    """Delay between the scheduled time and the dispatch or skip of the run."""
    moved: NotRequired[bool]
    """Whether a clock change shifted the scheduled time."""
    not_before: NotRequired[str]
    """Time of the next attempt, if the run is waiting for a retry."""
    output: NotRequired[str]
    """Output of the run. A single run has its worker's whole result, up to the first 32 KiB. A list, or a run with another target, has the last 256 bytes."""
    output_truncated: NotRequired[bool]
    """Whether output has reached its limit, and so may be incomplete."""
    params: NotRequired[dict[str, str]]
    """Parameters specific to this run."""
    parts: NotRequired[list[Run]]
    """Parts of the run. Returned only when a single run is requested."""
    progress: NotRequired[int]
    """Progress in percent, if the worker reports it."""
    reason: NotRequired[str]
    """Reason why the run was skipped, is waiting or failed, as free text."""
    run: str
    """ID of the run."""
    shard: NotRequired[int]
    """For a part of a run: its shard number, starting at 0."""
    shards: NotRequired[int]
    """Number of parts of the run."""
    started: NotRequired[str]
    """Start time of the latest attempt."""
    state: Literal["waiting", "running", "succeeded", "failed", "timed_out", "lost", "killed", "skipped"]
    """Current state or final outcome of the run."""
    status: NotRequired[int]
    """HTTP status code or exit status."""
    token: NotRequired[int]
    """Fencing token of the latest attempt. It increases with each attempt."""
    until: NotRequired[str]
    """Last scheduled time that this entry covers."""
    version: NotRequired[int]
    """Version of the job definition that the run uses."""
    worker: NotRequired[str]
    """Name of the worker or node that executes or executed the run."""


class RunList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    runs: list[Run]
    """Runs, latest scheduled time first."""


class RunTimeout(TypedDict):
    run: str
    """ID of the run."""
    timeout: str
    """Time that the attempt has left until its timeout."""
    token: int
    """Fencing token of the attempt."""


class RunningRun(TypedDict):
    progress: NotRequired[int]
    """Progress in percent."""
    run: str
    """ID of the run."""
    token: int
    """Fencing token of the attempt."""


class RuntimeList(TypedDict):
    runtimes: list[RuntimeStatus]
    """Runtimes, by name."""


class RuntimeStatus(TypedDict):
    files: NotRequired[bool]
    """Whether it has a directory for file connectors."""
    instance: str
    """Random ID of the process."""
    labels: NotRequired[dict[str, str]]
    """Labels of the runtime."""
    last_seen: str
    """Time of its last heartbeat."""
    name: str
    """Name of the runtime. Several processes may share one."""
    plugins: NotRequired[list[str]]
    """Names of its plug-ins."""
    protocol: NotRequired[int]
    """Version of the runtime protocol that it uses."""
    tasks: list[str]
    """Its tasks, as PIPELINE/INDEX."""


class SASL(TypedDict):
    mechanism: Literal["plain", "scram-sha-256", "scram-sha-512"]
    """SASL mechanism."""
    password: Credential
    """Password."""
    user: str
    """User name."""


class Sample(TypedDict):
    cpu: float
    """Share of all processors that was busy since the previous sample, 0 to 1."""
    disk_bytes: int
    """Size of that file system, without the space that only root may use."""
    disk_used_bytes: int
    """Used space on the file system of the agent's data directory."""
    load: float
    """Load average over one minute."""
    memory_bytes: int
    """Size of the main memory."""
    memory_used_bytes: int
    """Memory in use, without caches."""
    time: NotRequired[str]
    """When the node received the sample."""


class Sampling(TypedDict):
    new: NotRequired[bool]
    """Fail if the service already has a rate."""
    rate: float
    """Probability with which a trace is recorded, from 0 to 1."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default of all services."""


class SamplingItem(TypedDict):
    rate: float | None
    """Probability with which a trace is recorded, from 0 to 1."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default of all services."""


class SamplingList(TypedDict):
    default: float
    """Rate of the services that are not listed."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    services: list[Sampling]
    """Services with a rate of their own, by name."""


class SamplingStrategy(TypedDict):
    probabilisticSampling: SamplingStrategyProbabilisticStruct
    """Parameters of the strategy."""
    strategyType: Literal["PROBABILISTIC"]
    """Kind of the strategy."""


class SamplingStrategyProbabilisticStruct(TypedDict):
    samplingRate: float
    """Probability with which a trace is recorded, from 0 to 1."""


class SaveRequest(TypedDict):
    allow_incomplete: NotRequired[bool]
    """Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


class Schedule(TypedDict):
    after_end: NotRequired[str]
    """Run this long after the previous run ends."""
    at: NotRequired[str]
    """Run once at this time. If it has passed when it is set, the job runs if it is under a minute late, and otherwise records it as missed."""
    cron: NotRequired[str]
    """Cron expression with five fields (minute, hour, day of month, month, day of week), or six with seconds first. Supports names (MON, JAN), wrapping ranges (FRI-MON), L for last, FRI#3 for the third Friday, ~ for a value derived from the job's name, and macros such as @daily. If both day of month and day of week are set, either may match. Sunday is 0 or 7. Together with ?, L or #, write weekdays as names, because Quartz gives them other numbers."""
    end: NotRequired[str]
    """Do not schedule runs after this time."""
    every: NotRequired[str]
    """Fixed interval between runs, at least 1s, counted from start or from the job's creation."""
    exclude: NotRequired[list[str]]
    """Calendars whose days are excluded from the schedule."""
    include: NotRequired[list[str]]
    """Calendars to whose days the schedule is restricted."""
    jitter: NotRequired[str]
    """Maximum delay added to each scheduled time. The delay is derived from the job's name, so it is constant for a job. Default 0s."""
    quartz: NotRequired[str]
    """Expression of the Quartz scheduler, instead of cron: second, minute, hour, day of month, month, day of week, and optionally the year (1970 to 2199). Sunday is 1, so 6L is the last Friday. Exactly one of the two day fields must be ?."""
    start: NotRequired[str]
    """Do not schedule runs before this time."""
    zone: NotRequired[str]
    """Time zone of the cron or Quartz expression, such as Europe/Berlin. Default UTC. If a clock change skips a scheduled time, the job runs right after the change; if it repeats one, the job runs at the first occurrence."""


class Scheduled(TypedDict):
    actor: str
    """Author of the change, as listener:principal."""
    at: str
    """Time at which the content will be published."""
    comment: NotRequired[str]
    """Reason for the change."""
    escapes: NotRequired[bool]
    """Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are."""
    filters: NotRequired[bool]
    """Whether the content has references that end in |json. In a content without this flag, they are text."""
    hash: str
    """SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one."""
    references: NotRequired[bool]
    """Whether the content references other items."""
    revision: int
    """Store revision of the change."""
    secret: NotRequired[bool]
    """Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets."""
    size: int
    """Size of the content, in bytes."""
    time: str
    """Time of the change (RFC 3339)."""
    type: str
    """Content type: text, json, yaml, toml or properties."""


class SchedulingAlarmSetBody(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    area: NotRequired[str]
    """Alert only on jobs in this area. Defaults to all areas."""
    blocked: NotRequired[str]
    """In responses: why it sends no notifications, if its owner is gone or lacks a permission."""
    email: NotRequired[str]
    """Up to 20 comma-separated addresses that receive each notification as an email."""
    failures: NotRequired[int]
    """Number of consecutive failed runs that triggers the alert. Default 1."""
    labels: NotRequired[list[str]]
    """Alert only on jobs with all of these labels, such as team=shop."""
    on: NotRequired[list[str]]
    """Conditions to alert on: failed, late, skipped or missing. Defaults to all."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    repeat: NotRequired[Duration]
    """Interval of reminders until the job recovers, 1m to 720h. By default there are none."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key."""
    silence: NotRequired[Duration]
    """Report a job as missing if no run has succeeded for this long. Default 0s (disabled)."""
    topic: NotRequired[str]
    """Topic that receives each notification as a message, with the code as its routing key."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: NotRequired[str]
    """URL that receives each notification as a JSON POST request."""


SchedulingBackfillBody = TypedDict("SchedulingBackfillBody", {  # noqa: RUF100, UP013
    "dry_run": "NotRequired[bool]",
    "from": "NotRequired[str]",
    "params": "NotRequired[dict[str, str]]",
    "run": "NotRequired[str]",
    "until": "NotRequired[str]",
})


class SchedulingCalendarSetBody(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    days: list[str]
    """Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15)."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change."""


class SchedulingDeleted(TypedDict):
    revision: int
    """Store revision of the deletion."""


class SchedulingJobSetBody(TypedDict):
    after: NotRequired[list[Dependency]]
    """Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."""
    concurrency: NotRequired[Literal["allow", "forbid", "replace", "queue"]]
    """Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    email: NotRequired[Email]
    """Send the output of runs by email. Requires the smtp settings."""
    keep_runs: NotRequired[int]
    """Minimum number of runs retained in the history. Default 100."""
    labels: NotRequired[dict[str, str]]
    """Labels for selecting jobs, such as team=shop."""
    late_after: NotRequired[Duration]
    """Delay after which a run is reported as late. Default 1m."""
    limits: NotRequired[list[str]]
    """Concurrency limits that the job shares with other jobs. They must exist."""
    misfire: NotRequired[Misfire]
    """Handling of missed scheduled times."""
    on_lost: NotRequired[Literal["retry", "fail"]]
    """Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."""
    params: NotRequired[dict[str, str]]
    """Default parameters. A single run can override them."""
    queue_most: NotRequired[int]
    """With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."""
    retry: NotRequired[Retry]
    """Retry policy for failed runs."""
    routing: NotRequired[Routing]
    """Selection of the worker or host for each run."""
    schedule: NotRequired[Schedule]
    """Schedule of the job. A job with neither schedule nor after runs only on demand."""
    start_within: NotRequired[Duration]
    """Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."""
    target: Target
    """Action that each run performs."""
    timeout: NotRequired[Duration]
    """Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."""


class SchedulingJobChanges(TypedDict, total=False):
    """Changes to the fields of SchedulingJobSetBody. None restores a default."""
    after: list[Dependency] | None
    concurrency: Literal["allow", "forbid", "replace", "queue"] | None
    description: str | None
    email: Email | None
    keep_runs: int | None
    labels: dict[str, str] | None
    late_after: Duration | None
    limits: list[str] | None
    misfire: Misfire | None
    on_lost: Literal["retry", "fail"] | None
    params: dict[str, str] | None
    queue_most: int | None
    retry: Retry | None
    routing: Routing | None
    schedule: Schedule | None
    start_within: Duration | None
    target: Target | None
    timeout: Duration | None


class SchedulingLimitSetBody(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    most: int
    """Maximum concurrent runs. 0 blocks all runs."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    running: NotRequired[int]
    """Number of runs that currently count towards the limit."""
    updated: NotRequired[str]
    """Time of the last change."""


class SchedulingLog(TypedDict):
    ended: NotRequired[bool]
    """Whether the run has finished, and no more lines will follow."""
    gone: NotRequired[bool]
    """Whether lines are missing because they have expired, are on an unreachable node, or precede the newest 8 MiB of a tail."""
    lines: list[SchedulingLogLine]
    """Log lines in order."""
    more: NotRequired[bool]
    """Whether later lines did not fit into the 10,000 lines or 8 MiB from one node. To continue, set after to the last number."""


class SchedulingLogLine(TypedDict):
    attempt: NotRequired[int]
    """Attempt that wrote the line."""
    node: NotRequired[str]
    """Node that stores the line."""
    number: int
    """Line number, for use in after."""
    shard: NotRequired[int]
    """Shard that wrote the line."""
    text: str
    """Text of the line."""
    time: str
    """Time at which the line was received."""


class SchedulingOverview(TypedDict):
    failing: int
    """Number of jobs whose last run failed or was missed."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    jobs: int
    """Number of jobs."""
    missed: NotRequired[int]
    """Number of the failing jobs whose last run was missed."""
    paused: int
    """Number of paused jobs."""
    queues: NotRequired[list[QueueWaiting]]
    """Worker queues that have waiting runs."""
    running: int
    """Number of runs in progress."""
    waiting: int
    """Number of runs waiting for a worker, a concurrency limit, an earlier run or a retry."""
    workers: int
    """Number of registered workers."""


class SchedulingRegisterRequest(TypedDict):
    area: NotRequired[str]
    """Area of the worker's queues. Defaults to the root area, default."""
    labels: NotRequired[dict[str, str]]
    """Labels that describe the worker."""
    name: NotRequired[str]
    """Display name of the worker, such as its host and process ID."""
    queues: list[str]
    """Queues that the worker serves. Maximum 32."""
    slots: NotRequired[int]
    """Maximum concurrent runs of the worker. Default 1."""
    weight: NotRequired[int]
    """Weight of the worker in weighted routing. Default 1."""


class SchedulingRegistered(TypedDict):
    deadlines: NotRequired[bool]
    """Whether all nodes accept timeouts in polls, and the outcomes timed_out and lost."""
    kill_grace: NotRequired[str]
    """Time that the worker has to stop a run after its timeout or its cancellation. The run may then be handed on."""
    lease: str
    """Lease duration. If the worker does not poll for this long, its runs are lost."""
    trace_context: NotRequired[bool]
    """Whether all nodes accept trace_context in polls and in the stream of runs."""
    worker: str
    """ID of the worker."""


class SchedulingRollbackBody(TypedDict):
    version: int
    """Version to restore."""


class SchedulingRunBody(TypedDict):
    params: NotRequired[dict[str, str]]
    """Parameters for this run. They override the job's parameters of the same name."""
    traceparent: NotRequired[str]
    """W3C traceparent that the run passes to its target. Defaults to the HTTP header of that name. An invalid one is ignored."""
    tracestate: NotRequired[str]
    """W3C tracestate that accompanies traceparent."""


class SchedulingRunCompleteBody(TypedDict):
    outcome: NotRequired[Literal["succeeded", "failed", "timed_out", "lost"]]
    """Outcome of the run. Use timed_out if the worker stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded."""
    output: NotRequired[str]
    """Output of the run. The run keeps the first 32 KiB, and its log keeps 1 MiB."""
    token: int
    """Fencing token of the attempt. An outdated token is rejected with stale_token, because the run has been reassigned."""


class SchedulingWorkerList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    workers: list[Worker]
    """Workers in order of registration, including the nodes that send requests."""


class SchedulingWorkerPollBody(TypedDict):
    done: NotRequired[list[DoneRun]]
    """Finished runs. Repeat them in each poll until a response arrives."""
    leaving: NotRequired[bool]
    """Drain the worker: it receives no new runs but keeps its current ones."""
    log: NotRequired[list[LogText]]
    """Log output of the worker's runs since the previous poll."""
    report_only: NotRequired[bool]
    """Return immediately and without runs, for a worker that receives them from its stream. The running field then needs only the runs that report progress."""
    running: NotRequired[list[RunningRun]]
    """All runs that the worker is executing. An assigned run that is not listed is redelivered; after 3 deliveries the attempt is lost."""
    timeouts: NotRequired[bool]
    """Include the new timeouts of the running runs whose jobs have changed."""
    trace_context: NotRequired[bool]
    """Include traceparent and tracestate in the assigned runs."""
    wait: NotRequired[Duration]
    """Maximum time to wait for runs or cancellations, such as 10s (a third of the default lease). Default 0s (do not wait)."""


class Scope(TypedDict):
    area: str
    """Area assigned to matching clients."""
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    if_revision: NotRequired[int]
    """Apply only if the scope is at this revision. 0 requires that it does not exist."""
    name: str
    """Name of the scope."""
    new: NotRequired[bool]
    """Fail if the scope already exists."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first, then by name."""
    rule: Rule
    """Rule that selects the clients of the scope."""


class ScopeItem(TypedDict):
    area: str
    """Area assigned to matching clients that specify none."""
    name: str
    """Name of the scope."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first, then by name. Default: 0."""
    rule: Rule
    """Rule that selects the clients of the scope."""


class ScopeList(TypedDict):
    scopes: list[Scope]
    """Scopes in evaluation order."""


class SearchResults(TypedDict):
    looked_at: NotRequired[str]
    """How far a partial search got, such as values up to app/x."""
    next_page_token: NotRequired[str]
    """With all: the token for the next page. Absent on the last page."""
    partial: NotRequired[bool]
    """True if there may be more results, because the time or result limit was reached."""
    results: list[Found]
    """Results, best match first unless all is set."""


class Security(TypedDict):
    authorities: list[Authority]
    """Certificate authorities (CAs) that the cluster trusts, oldest first."""
    cluster_id: str
    """Cluster ID."""
    invitations: list[Invitation]
    """Unexpired invitations, without their join tokens."""
    key: NotRequired[str]
    """ID of the cluster key that encrypts secrets."""
    nodes: NotRequired[list[NodeCertificate]]
    """Certificates of the nodes that are alive."""
    phase: Literal["plain", "certificates", "connections", "secure"]
    """Security phase. plain: nodes have no certificates. certificates: nodes are getting them. connections: nodes are replacing plaintext connections. secure: nodes accept only TLS from each other."""
    waits_for: NotRequired[str]
    """What a change in progress is waiting for; absent if no change is in progress."""


class SecurityRequest(TypedDict):
    by_hand: NotRequired[bool]
    """For change authority, with certificate and without key: the CA key stays outside the cluster, and certificates are signed manually."""
    certificate: NotRequired[str]
    """For change authority: a CA certificate issued by your organisation, followed by its chain, as PEM. If omitted, the cluster generates a CA."""
    change: Literal["secure", "authority", "key"]
    """Change to start. secure: issue certificates to an insecure cluster. authority: rotate the CA. key: rotate the cluster key."""
    keep_old: NotRequired[Duration]
    """How long the old CA stays trusted after the last node has stopped using it. Default: 720h."""
    key: NotRequired[str]
    """Private key of the CA certificate, as PEM. It is stored encrypted and never returned."""
    self_signed: NotRequired[bool]
    """For change authority: generate a self-signed CA even though the current one was issued externally."""


class Self(TypedDict):
    applied_index: int
    """Index of the last log entry that is visible to reads on this node."""
    cluster_version: int
    """Replicated cluster version."""
    durable_index: int
    """Index of the last log entry stored in the state file; later entries are in the Raft log."""
    go: str
    """Go version that built the binary."""
    id: str
    """Configured ID of the responding node."""
    insecure: bool
    """Whether the node runs without authentication and TLS."""
    leader_id: str
    """ID of the leader as known to this node; empty if there is none."""
    mode: str
    """Server mode: localswitch or cluster."""
    revision: int
    """Store revision."""
    storage: NotRequired[str]
    """Problem with the state file's disk; absent if there is none."""
    term: int
    """Raft term."""
    uptime: str
    """Time since the node started, as a Go duration."""
    version: str
    """NekoQ version."""


class Service(TypedDict):
    area: str
    """Area of the service."""
    balance: NotRequired[Literal["weighted", "round_robin", "least_busy", "hash"]]
    """Load-balancing hint for clients. Default: weighted."""
    check: NotRequired[Check]
    """Default health check for instances that register without one."""
    description: NotRequired[str]
    """Description of the service, up to 256 bytes."""
    healthy: int
    """Number of instances whose status is passing or warning, and that are not offline."""
    instances: int
    """Number of instances."""
    name: str
    """Service name."""
    offline: NotRequired[int]
    """Number of instances that get no requests, whatever their status: they are disabled or draining, or have the weight 0."""
    owner: NotRequired[str]
    """Person or team that owns the service."""
    protect: NotRequired[float]
    """Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."""
    revision: NotRequired[int]
    """Store revision of the definition, if there is one."""
    tags: NotRequired[list[str]]
    """Tags of the service's instances."""


class ServiceItem(TypedDict):
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    balance: NotRequired[Literal["weighted", "round_robin", "least_busy", "hash"]]
    """Load-balancing hint for clients. Default: weighted."""
    check: NotRequired[Check]
    """Default health check for instances that register without one."""
    description: NotRequired[str]
    """Description of the service, up to 256 bytes."""
    name: str
    """Service name."""
    owner: NotRequired[str]
    """Person or team that owns the service."""
    protect: NotRequired[float]
    """Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."""


class ServiceList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    index: str
    """Changes when a service is added or removed or its tags change. Pass it as index with wait to block until then."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    services: list[Service]
    """Services, sorted by name and area."""


class ServiceSpec(TypedDict):
    check: NotRequired[CheckSpec]
    """Health check."""
    port: NotRequired[int]
    """Port that the app listens on, also given as PORT. By default the agent picks a free one."""


class Services(TypedDict):
    ready: bool
    """Whether every enabled component is serving."""
    reason: NotRequired[str]
    """Why the node is not ready; absent if it is."""
    services: list[Status]
    """All components in start order, with disabled ones last."""


Session = TypedDict("Session", {  # noqa: RUF100, UP013
    "return": "NotRequired[str]",
    "roles": "NotRequired[list[str]]",
    "token": "str",
    "until": "str",
    "user": "str",
})


class SessionEntry(TypedDict):
    address: NotRequired[str]
    """Client address of the login."""
    created: str
    """Time of the login."""
    how: str
    """Login method: password, oidc or device."""
    id: str
    """Session ID."""
    own: NotRequired[bool]
    """Whether this is the session of the current request."""
    until: str
    """When the session expires."""
    user: str
    """User who logged in."""


class SessionList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    sessions: list[SessionEntry]
    """Sessions, sorted by expiry, earliest first."""


class SetResponse(TypedDict):
    name: str
    """Generator name."""
    next: str
    """The next number."""
    previous: str
    """The number that was next before."""
    warning: NotRequired[str]
    """Names the nodes that did not confirm that they have dropped their blocks of a segment."""


class Setting(TypedDict):
    default: str
    """Default value of the setting."""
    key: str
    """Setting name, such as http.listen."""
    live: bool
    """Whether SIGHUP reloads the setting; otherwise a change needs a restart."""
    origin: Literal["default", "file", "environment", "flag", "derived"]
    """Where the value came from. derived means computed from other settings, or set by the application that embeds the server."""
    source: NotRequired[str]
    """Name of the file, environment variable or flag that set the value."""
    text: str
    """Description of the setting."""
    value: str
    """Effective value, in TOML syntax."""


class Settings(TypedDict):
    settings: list[Setting]
    """All settings."""


class Settled(TypedDict):
    refused: NotRequired[list[Refused]]
    """Receipts that were rejected."""


class SettledByID(TypedDict):
    messages: int
    """Number of messages that are now ready, for a retry, or dead letters, for a rejection."""
    skipped: NotRequired[list[SkippedMessage]]
    """The other messages."""


Silence = TypedDict("Silence", {  # noqa: RUF100, UP013
    "actor": "NotRequired[str]",
    "comment": "NotRequired[str]",
    "ends": "NotRequired[str]",
    "for": "NotRequired[str]",
    "job": "NotRequired[str]",
    "name": "str",
    "new": "NotRequired[bool]",
    "rule": "NotRequired[str]",
    "starts": "NotRequired[str]",
    "state": "NotRequired[Literal['pending', 'active', 'expired']]",
    "target": "NotRequired[str]",
})


class SilenceList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    silences: list[Silence]
    """Silences, by name."""


class SingleConsumer(TypedDict):
    name: str
    """Name of the consumer."""
    node: str
    """Node that stores its position."""


class Sink(TypedDict):
    file: NotRequired[FileSink]
    """A JSON Lines file in the runtime's directory, written at least once."""
    http: NotRequired[HTTPSink]
    """An HTTP endpoint, called at least once."""
    kafka: NotRequired[Kafka]
    """A Kafka topic, written at least once."""
    mysql: NotRequired[DatabaseSink]
    """MySQL or MariaDB tables, written exactly once."""
    plugin: NotRequired[Plugin]
    """A plug-in of the runtime, called at least once."""
    postgres: NotRequired[DatabaseSink]
    """PostgreSQL tables, written exactly once."""
    queue: NotRequired[str]
    """Queue to publish to, exactly once. Its name becomes the routing key."""
    topic: NotRequired[str]
    """Topic to publish to, exactly once."""


class SkipMQTTImportRequest(TypedDict):
    stream: Literal["$MQTT_sess", "$MQTT_owners", "$MQTT_rmsgs", "$MQTT_msgs", "$MQTT_qos2in", "$MQTT_out"]
    """Name of the stream."""


class SkippedMessage(TypedDict):
    code: str
    """Error code: not_found, failed_precondition if the message is running or blocked, or quota_exceeded if the queue has no room for a dead letter."""
    detail: str
    """Explanation for people."""
    id: str
    """ID of the message."""


class Source(TypedDict):
    file: NotRequired[FileSource]
    """Files in the runtime's directory."""
    group: NotRequired[str]
    """Consumer group of queue. Defaults to the queue's default group."""
    kafka: NotRequired[Kafka]
    """All partitions of a Kafka topic."""
    mysql: NotRequired[DatabaseSource]
    """Rows and changes of MySQL or MariaDB tables."""
    plugin: NotRequired[Plugin]
    """A plug-in of the runtime."""
    postgres: NotRequired[DatabaseSource]
    """Rows and changes of PostgreSQL tables."""
    queue: NotRequired[str]
    """Queue to consume."""
    topic: NotRequired[str]
    """Topic to consume, through a queue named pipeline-NAME that is created and deleted with the pipeline."""


class Space(TypedDict):
    alarms: list[str]
    """Active space alerts: space_80, space_95 or no_space."""
    file_bytes: int
    """Size of this node's state file, in bytes."""
    file_in_use_bytes: int
    """Bytes of the state file in use. The rest is reused, or reclaimed by defragmentation."""
    limit_bytes: int
    """Size limit of the store, in bytes."""
    used_bytes: int
    """Size of keys, values and history, in bytes."""


class SpaceLimit(TypedDict):
    limit_bytes: int
    """Size limit of the store in bytes: at least 65536, or 0 for the default."""


class Span(TypedDict):
    attributes: NotRequired[list[Attribute]]
    """Attributes of the span."""
    dropped_attributes: NotRequired[int]
    """Number of attributes that the sender or a limit has dropped."""
    dropped_events: NotRequired[int]
    """Number of events that the sender or a limit has dropped."""
    dropped_links: NotRequired[int]
    """Number of links that the sender or a limit has dropped."""
    duration: str
    """Duration."""
    error: NotRequired[bool]
    """Whether the status is an error."""
    events: NotRequired[list[SpanEvent]]
    """Events during the span, such as exceptions."""
    flags: NotRequired[int]
    """OTLP flags. The low 8 bits are the W3C trace flags."""
    kind: Literal["internal", "server", "client", "producer", "consumer"]
    """Kind of the span."""
    links: NotRequired[list[SpanLink]]
    """Related spans."""
    message: NotRequired[str]
    """Message of the status."""
    name: str
    """Name of the operation."""
    ok: NotRequired[bool]
    """Whether the sender has set the status to OK."""
    parent_id: NotRequired[str]
    """ID of the parent span."""
    resource: NotRequired[list[Attribute]]
    """Attributes of the process that sent the span."""
    resource_dropped_attributes: NotRequired[int]
    """Number of dropped attributes of the resource."""
    resource_schema_url: NotRequired[str]
    """Schema of the attributes of the resource."""
    scope: NotRequired[str]
    """Name of the instrumentation scope."""
    scope_attributes: NotRequired[list[Attribute]]
    """Attributes of the instrumentation scope."""
    scope_dropped_attributes: NotRequired[int]
    """Number of dropped attributes of the scope."""
    scope_schema_url: NotRequired[str]
    """Schema of the data of the scope."""
    scope_version: NotRequired[str]
    """Version of the instrumentation scope."""
    service: str
    """Name of the service."""
    span_id: str
    """ID of the span."""
    start: str
    """Start time."""
    trace_state: NotRequired[str]
    """W3C trace state."""


class SpanEvent(TypedDict):
    attributes: NotRequired[list[Attribute]]
    """Attributes of the event."""
    dropped_attributes: NotRequired[int]
    """Number of attributes that the sender or a limit has dropped."""
    name: str
    """Name of the event."""
    time: str
    """Time of the event."""


class SpanLink(TypedDict):
    attributes: NotRequired[list[Attribute]]
    """Attributes of the link."""
    dropped_attributes: NotRequired[int]
    """Number of attributes that the sender or a limit has dropped."""
    flags: NotRequired[int]
    """OTLP flags. The low 8 bits are the W3C trace flags."""
    span_id: str
    """ID of the other span."""
    trace_id: str
    """ID of the other trace."""
    trace_state: NotRequired[str]
    """W3C trace state."""


class Spec(TypedDict):
    accept: NotRequired[list[str]]
    """Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files."""
    keep_amqp: NotRequired[bool]
    """Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true."""
    labels: NotRequired[dict[str, str]]
    """The pipeline runs only on runtimes that have all of these labels."""
    mode: NotRequired[Literal["copy", "follow", "copy_and_follow"]]
    """copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both."""
    on_error: NotRequired[OnError]
    """Where bad records go. By default a bad record fails the task."""
    parallel: NotRequired[int]
    """Number of tasks for a queue source, 1 to 64. Defaults to 1."""
    sink: Sink
    """Where records go."""
    source: Source
    """Where records come from. Changing it requires a reset, except for tables, columns and credentials."""
    steps: NotRequired[list[PipelinesStep]]
    """Steps that each record passes, in order."""


class StaleWarning(TypedDict):
    base: int
    """Release that the content was prepared from. 0 if there was none, or if it is no longer known."""
    diff: NotRequired[str]
    """Changes from base to latest, in unified diff format. Omitted if they are secret, exceed 16 KiB, or the caller may not read the item."""
    latest: int
    """Last of the releases that the content undoes."""
    message: str
    """The warning as a sentence."""
    which: str
    """The stale content: draft, scheduled or gray:NAME, or release if this request has published it."""


class Stamp(TypedDict):
    actor: str
    """Author of the change, as listener:principal."""
    comment: NotRequired[str]
    """Reason for the change."""
    revision: int
    """Store revision of the change."""
    time: str
    """Time of the change (RFC 3339)."""


class Status(TypedDict):
    error: NotRequired[str]
    name: str
    needs: list[str]
    off_reason: NotRequired[str]
    setting: NotRequired[str]
    """Setting that enables or disables the component. Absent if it is always enabled."""
    since: str
    state: str


class StatusChange(TypedDict):
    id: str
    """Instance ID."""
    reason: NotRequired[str]
    """Reason for the change."""
    status: Literal["passing", "warning", "critical", "registered", "deregistered", "removed"]
    """New status of the instance."""
    time: str
    """When this node observed the change."""


Step = TypedDict("Step", {  # noqa: RUF100, UP013
    "do": "str",
    "with": "NotRequired[Any]",
})


class StopSpec(TypedDict):
    grace: NotRequired[str]
    """Time between that signal and SIGKILL, 1ms to 24h. Defaults to 10s."""
    main_first: NotRequired[bool]
    """Signal no other process while the main process runs. Use it for a shell script that keeps its program running for a while after the signal."""
    signal: NotRequired[str]
    """Signal that asks the processes of the app to end: SIGTERM (the default), SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH or SIGKILL. The prefix SIG is optional."""


class StoredPackage(TypedDict):
    actor: str
    """Who uploaded it last."""
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""
    in_use: bool
    """Whether a release uses it. If none does, it is deleted hosts.package_grace after its upload."""
    size: int
    """Size in bytes."""
    uploaded: str
    """When it was last uploaded."""


Stream = TypedDict("Stream", {  # noqa: RUF100, UP013
    "bytes": "int",
    "messages": "int",
    "name": "str",
})


class StreamAges(TypedDict):
    as_of: NotRequired[str]
    """Time of the full backup to which the streams return; absent if no backup has any."""
    missing: NotRequired[list[str]]
    """Streams that existed, but that no full backup has; the first 1,000 by name."""
    older: NotRequired[list[OlderStream]]
    """Streams that return to an earlier full backup, because the later ones lack them; the first 1,000 by name."""


class Streams(TypedDict):
    affected: list[PeerStream]
    """Up to 100 of the streams that are unhealthy or exceptions, the worst first."""
    exceptions: int
    """Streams that tolerate fewer failures than quorum.may_fail."""
    lost: int
    """Streams whose messages were lost."""
    no_leader: int
    """Streams without a leader, which cannot be written or read."""
    total: int
    """Number of streams and event logs."""
    under_replicated: int
    """Streams that lack a current replica."""


class Subscriber(TypedDict):
    address: NotRequired[str]
    """Address of the subscriber."""
    door: str
    """Protocol that the subscriber uses: rest, native, dns or consul."""
    last: str
    """Time of the subscriber's last query."""
    name: str
    """Name of the subscriber, or its address if it gave none."""
    node: str
    """Node that the subscriber queries."""
    service: str
    """Service that the subscriber queries."""
    watches: int
    """Number of the subscriber's open streams and long polls."""


class Subscribers(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    subscribers: list[Subscriber]
    """Subscribers, sorted by service and name."""


class SyncedStreams(TypedDict):
    last_sequences: dict[str, int]
    """Last sequence of each stream of which the node has a replica."""


class SystemMaintenanceBody(TypedDict):
    force: NotRequired[bool]
    """Enter maintenance even if no other node would be left to serve requests, or a stream needs this node."""
    on: bool
    """True enters maintenance mode; false leaves it."""
    reason: NotRequired[str]
    """Reason for the maintenance, shown to other operators; up to 256 bytes."""


class SystemMemberPromoteBody(TypedDict):
    caught_up: NotRequired[bool]


class Taken(TypedDict):
    messages: list[MqMessage]
    """Messages in delivery order. Empty if none arrived in time."""
    no_prefetch: NotRequired[bool]
    """Whether the consumer should receive only as many messages as it can start at once. Prefetched messages would become dead letters in a crash, as with a max_deliveries of 1, or would use up the queue's max_unacked. A stream never sets it."""
    paused: NotRequired[bool]
    """Whether the consumer group or its queue is paused."""


class Target(TypedDict):
    command: NotRequired[CommandTarget]
    """Run a program on a node. The program must be listed in that node's scheduling.commands."""
    hosts: NotRequired[HostsTarget]
    """Run a command or call a processor on enrolled hosts. The run fails unless it succeeds on every host."""
    http: NotRequired[HTTPTarget]
    """Send an HTTP request."""
    message: NotRequired[MessageTarget]
    """Publish a message to a topic."""
    worker: NotRequired[WorkerTarget]
    """Assign the run to a worker process, such as a Go function registered through the client."""


class TargetGroup(TypedDict):
    labels: dict[str, str]
    """Attributes of the instance, as labels that start with __meta_nekoq_."""
    targets: list[str]
    """Address and port of the instance."""


class TargetSchema(TypedDict):
    sql: str
    """Statements to run in the sink's database. They leave existing tables and types as they are, but add the cascading foreign keys of a MySQL source."""


class Task(TypedDict):
    actor: str
    """User who started the task, as listener:name."""
    done: int
    """Units of work completed, such as keys."""
    ended: NotRequired[str]
    error: NotRequired[TaskError]
    """Error, if the task failed."""
    id: str
    """Task ID, which begins with the ID of its node."""
    operation: str
    """Name of the operation, such as warehouse.delete_range."""
    result: NotRequired[Any]
    """Response of the operation. Omitted in task lists."""
    started: str
    state: Literal["running", "done", "failed", "cancelled"]
    subject: str
    """Request that started the task. Empty for a user who may not make it."""
    summary: str
    """Human-readable description of the operation."""
    total: NotRequired[int]
    """Total units of work. Absent while unknown."""


class TaskError(TypedDict):
    code: str
    """Error code."""
    detail: str
    """Error message."""


class TaskList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    tasks: list[Task]
    """Tasks of one node, newest first. A node keeps its last 100 finished tasks until it restarts."""


class TaskStatus(TypedDict):
    backlog: NotRequired[int]
    """Records that wait in a queue or Kafka topic."""
    copying: NotRequired[bool]
    """Whether a copy is under way."""
    index: int
    """Number of the task, from 0."""
    lag: str
    """Age of the oldest change that is not committed yet. 0 means unknown during a copy and outside the state running, unless queue_empty is set."""
    last_error: NotRequired[str]
    """Most recent error, even if the task has recovered."""
    last_error_at: NotRequired[str]
    """Time of last_error."""
    queue_empty: NotRequired[bool]
    """Whether the source is a queue that has no messages."""
    rate: float
    """Records read per second, since the previous heartbeat."""
    read: NotRequired[Timing]
    """Time to read a batch, including the wait for records."""
    reason: NotRequired[str]
    """Why the state is pending or failed. If it is running, what it waits for, or the limit that its steps keep exceeding."""
    retained_bytes: NotRequired[int]
    """Bytes of the database's log that the replication slot holds back."""
    runtime: NotRequired[str]
    """Name of the runtime that holds the task."""
    state: Literal["pending", "starting", "running", "stopped", "complete", "failed"]
    """Observed state."""
    steps: NotRequired[Timing]
    """Time that the steps take for a batch."""
    token: NotRequired[int]
    """Fencing token of the current assignment."""
    unread_bytes: NotRequired[int]
    """Bytes of the source's files that are not committed yet."""
    waiting: NotRequired[str]
    """What the source or the sink waits for while it holds records back."""
    write: NotRequired[Timing]
    """Time to write and commit a batch."""


class Timeline(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    jobs: list[JobRuns]
    """Jobs with runs in the period, sorted by area and name."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""


class Timing(TypedDict):
    max: str
    """Longest duration."""
    mean: str
    """Mean duration."""


class Token(TypedDict):
    actor: NotRequired[str]
    """Who created the token."""
    created: str
    """When the token was created."""
    expires: NotRequired[str]
    """When the token expires."""
    id: str
    """Token ID: the part after nqt_."""
    name: NotRequired[str]
    """Label that describes the token's purpose."""
    rules: NotRequired[list[str]]
    """Rules that restrict the token to a subset of its user's permissions."""
    user: str
    """User whose permissions the token has."""


class TokenList(TypedDict):
    filtered: NotRequired[bool]
    """True if the caller may list only its own tokens."""
    tokens: list[Token]
    """API tokens, sorted by ID."""


class Topic(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    alternate: NotRequired[str]
    """Topic that receives the messages that match no binding."""
    awaits_binding: NotRequired[bool]
    """Whether the topic rejects publishes with no_binding, because it has never had a binding, and has neither retention nor an alternate that has had one."""
    dedupe_window: NotRequired[str]
    """Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    exchange: NotRequired[Exchange]
    """Declaration of a topic that is an AMQP exchange. An update keeps it."""
    keep_age: NotRequired[str]
    """Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits."""
    keep_bytes: NotRequired[int]
    """Maximum bytes retained for replay. Default 0 (no limit)."""
    keep_messages: NotRequired[int]
    """Maximum number of messages retained for replay. Default 0 (no limit)."""
    kept: NotRequired[Kept]
    """Messages retained for replay. For an event log, they may be a few seconds old, and are omitted if its stream does not respond."""
    kind: NotRequired[Literal["queue", "log"]]
    """Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue."""
    level: NotRequired[Literal["at_least_once", "at_most_once", "exactly_once"]]
    """Delivery guarantee. Default at_least_once."""
    max_message_bytes: NotRequired[int]
    """Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it."""
    name: str
    """Name of the topic."""
    order_by: NotRequired[str]
    """Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none."""
    pending: NotRequired[Pending]
    """Delayed and prepared messages that count towards no queue."""
    producers: NotRequired[list[str]]
    """Producer groups allowed to publish. Empty allows all."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    unrouted: NotRequired[Unrouted]
    """Messages that were not routed to any queue."""
    updated: NotRequired[str]
    """Time of the last change."""


class TopicItem(TypedDict):
    alternate: NotRequired[str]
    """Topic that receives the messages that match no binding."""
    dedupe_window: NotRequired[str]
    """Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    keep_age: NotRequired[str]
    """Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits."""
    keep_bytes: NotRequired[int]
    """Maximum bytes retained for replay. Default 0 (no limit)."""
    keep_messages: NotRequired[int]
    """Maximum number of messages retained for replay. Default 0 (no limit)."""
    kind: NotRequired[Literal["queue", "log"]]
    """Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue."""
    level: NotRequired[Literal["at_least_once", "at_most_once", "exactly_once"]]
    """Delivery guarantee. Default at_least_once."""
    max_message_bytes: NotRequired[int]
    """Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it."""
    name: str
    """Name of the topic; in another virtual host, amq.vhost/HOST/NAME."""
    order_by: NotRequired[str]
    """Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none."""
    producers: NotRequired[list[str]]
    """Producer groups allowed to publish. Empty allows all."""


class TopicList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    topics: list[Topic]
    """Topics, sorted by name."""


class Trace(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    spans: list[Span]
    """Spans by start time. One that was sent twice appears once."""
    trace_id: str
    """ID of the trace."""
    truncated: NotRequired[bool]
    """Whether the trace has more than the 10,000 spans or 8 MiB that are returned."""


class TraceList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    incomplete: NotRequired[bool]
    """Whether the search reached its limit of work before the start of the period. Narrow the query."""
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    traces: list[TraceMatch]
    """The longest matching span of each trace."""


class TraceMatch(TypedDict):
    duration: str
    """Duration of the span."""
    error: NotRequired[bool]
    """Whether the span failed."""
    operation: str
    """Name of the span."""
    service: NotRequired[str]
    """Service of the span, if the request names none."""
    start: str
    """Start time of the span."""
    trace_id: str
    """ID of the trace."""


class TracesSamplingSetBody(TypedDict):
    rate: float
    """Probability with which a trace is recorded, from 0 to 1."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default of all services."""


class TracesServiceList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    missing_nodes: NotRequired[list[str]]
    """Nodes that did not respond. Their share of the data is missing."""
    services: list[NamedFigures]
    """Services with spans or logs, by name. The figures are those of their requests: server, consumer and root spans, except waits for work. Client and producer spans without a parent count only for a service that has no other requests in the period."""


class TransferRequest(TypedDict):
    to: NotRequired[str]


class TreeChild(TypedDict):
    folder: NotRequired[bool]
    """Whether the child is a folder."""
    keys: NotRequired[int]
    """For a folder: the number of keys in it, counted up to 1000."""
    lease: NotRequired[str]
    """For a key: the ID of its lease, if any."""
    mod_revision: NotRequired[int]
    """For a key: the revision of its last change."""
    more: NotRequired[bool]
    """Whether the folder has more than 1000 keys."""
    name: str
    """Name without the prefix. A folder's name ends with the delimiter."""
    name_base64: NotRequired[str]
    """Name in base64, if it is not valid UTF-8."""
    size: NotRequired[int]
    """For a key: the size of its value, in bytes."""


class TreeLevel(TypedDict):
    children: list[TreeChild]
    """Keys and folders directly below the prefix."""
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    more: bool
    """Whether more children exist. Use after to continue."""
    prefix: str
    """Prefix that was listed."""
    revision: int
    """Revision of the key-value store that the response reflects."""
    stale: NotRequired[Lag]
    store_revision: int
    """Global store revision, shared by all services."""


class Tried(TypedDict):
    results: list[TryResult]
    """What the steps yield, in order. A sample that is filtered out has no result."""


class TryRequest(TypedDict):
    events: list[Any]
    """Samples: CloudEvents in the JSON format, or any other JSON values as the data of events."""
    pipeline: NotRequired[str]
    """Pipeline that the steps are for, which need not exist. Without it, the caller needs write access to all pipelines."""
    steps: list[PipelinesStep]
    """Steps to run."""


class TryResult(TypedDict):
    error: NotRequired[str]
    """Why the record is bad."""
    event: NotRequired[Any]
    """The record as a CloudEvent."""
    sample: int
    """Zero-based index of the sample that it comes from."""
    topic: NotRequired[str]
    """Topic that a route step chose."""


Txn = TypedDict("Txn", {  # noqa: RUF100, UP013
    "else": "NotRequired[list[Operation]]",
    "if": "NotRequired[list[Condition]]",
    "if_holding": "NotRequired[list[Held]]",
    "then": "NotRequired[list[Operation]]",
})


class Unrouted(TypedDict):
    key: NotRequired[str]
    """Routing key of the last unrouted message."""
    last: str
    """Publish time of the last unrouted message."""
    messages: int
    """Number of unrouted messages."""


class Unseen(TypedDict):
    key: str
    """Configuration key."""
    levels: list[Level]
    """Items with this key, in order of precedence."""


class UpdateRequest(TypedDict):
    fence: Fence
    """Batch of the migration."""
    objects: NotRequired[list[MigrationObject]]
    """Objects to track, or to stop tracking."""
    phase: NotRequired[str]
    """Next phase. By default the phase stays."""


class UpdateSpec(TypedDict):
    batch: NotRequired[str]
    """Hosts that are updated at a time, such as 2 or 25%. Defaults to 1."""
    canary: NotRequired[int]
    """Number of hosts that get a release first. Defaults to 0."""
    deadline: NotRequired[str]
    """Time limit of each step on each host. Defaults to 5m."""
    healthy_for: NotRequired[str]
    """How long an instance must stay healthy before its update is complete. Defaults to 10s."""
    promote: NotRequired[str]
    """Whether the rollout continues after a healthy canary (auto, the default) or waits to be promoted (manual)."""


class Uplink(TypedDict):
    addresses: NotRequired[list[str]]
    """Addresses of the parent, from the token."""
    ancestors: NotRequired[list[str]]
    """IDs of the clusters above this one, from the root to the parent, as last reported."""
    attached: NotRequired[str]
    """When the cluster was attached."""
    error: NotRequired[str]
    """Why the link is not connected."""
    id: NotRequired[str]
    """ID of this cluster in the tree. Absent if it has never been part of one."""
    name: NotRequired[str]
    """Name of this cluster among the parent's hosts."""
    state: Literal["detached", "restored", "connecting", "connected"]
    """State of the link. A restore from a backup detaches the cluster and leaves the state restored."""


class Upload(TypedDict):
    complete: bool
    """True if the package is stored, so that a release can use it."""
    node: str
    """Node that holds the upload. Name it in the requests for further parts."""
    offset: int
    """Number of bytes that have arrived. The next part starts here."""


class User(TypedDict):
    description: NotRequired[str]
    """Description of the user."""
    disabled: NotRequired[bool]
    """Whether the user is disabled and so has no permissions."""
    given: NotRequired[list[str]]
    """Roles granted by the user's last single sign-on login."""
    name: str
    """User name."""
    networks: NotRequired[list[str]]
    """Networks from which the user may connect; a leading ! denies a network."""
    password: bool
    """Whether the user can log in with a password."""
    roles: list[str]
    """The user's roles."""


class UserGroup(TypedDict):
    description: NotRequired[str]
    """Description of the group."""
    members: list[str]
    """Members of the group: users, and service accounts as service/NAME."""
    name: str
    """Group name."""
    roles: list[str]
    """Roles that every member inherits."""


class UserGroupItem(TypedDict):
    description: NotRequired[str]
    """Description of the group."""
    members: NotRequired[list[str]]
    """Complete list of its members: users, and service accounts as service/NAME."""
    name: str
    """Name of the group."""
    roles: NotRequired[list[str]]
    """Complete list of the roles that its members get."""


class UserGroupList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    groups: list[UserGroup]
    """Groups, sorted by name."""


class UserItem(TypedDict):
    description: NotRequired[str]
    """Description of the account."""
    disabled: NotRequired[bool]
    """Disable the account. Without this field, a disabled account stays so."""
    name: str
    """Name of the account."""
    networks: NotRequired[list[str]]
    """Networks from which it may connect; a leading ! denies one. Default: all."""
    password: NotRequired[str]
    """Password; an empty one removes it. Without this field, the user keeps the password."""
    roles: NotRequired[list[str]]
    """Complete list of its roles."""


class UserList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    users: list[User]
    """Users, sorted by name."""


class ValidateRequest(TypedDict):
    area: NotRequired[str]
    """Name of the area."""
    content: NotRequired[str]
    """Content to validate."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    group: NotRequired[str]
    """Name of the group."""
    key: NotRequired[str]
    """Key of the item. Its extension determines the content type if none is given or stored."""
    which: NotRequired[str]
    """Validate stored content instead of submitted content: release, draft, scheduled, gray:NAME or a release number."""


class Validity(TypedDict):
    breaks_dependant: NotRequired[bool]
    """Whether the error is about a reference, or about an item that refers to this one. The content can then still be saved as a draft, or published with force."""
    content_type: str
    """Content type used for validation."""
    error: NotRequired[str]
    """Validation error, with its position."""
    problems: NotRequired[list[str]]
    """Warnings about references, such as one that resolves only in other areas. They do not prevent publishing."""
    resolved: NotRequired[str]
    """For content with references: the content that a client in the item's area would receive."""
    secret: NotRequired[bool]
    """For submitted content: whether it would be secret if it were published without the field secret."""
    valid: bool
    """Whether the content could be published."""


class Value(TypedDict):
    content: str
    """Content with references resolved."""
    content_type: str
    """Type of the content."""
    hash: str
    """Hash of the content type and content."""
    key: str
    """Configuration key."""
    levels: NotRequired[list[Level]]
    """With explain: all items that could provide the value, in order of precedence."""
    origin: Origin
    """Item and release that provide the value."""
    problems: NotRequired[list[str]]
    """Problems of the value: unresolved references, which are left unchanged in the content, or a result that is invalid or violates the schema."""
    revision: int
    """Store revision of the release."""
    secret: NotRequired[bool]
    """Whether the value is secret or references a secret. With explain, its content is omitted."""


class Verdict(TypedDict):
    allowed: bool
    """Whether the action is allowed."""
    group: NotRequired[str]
    """Group from which the user inherits that role. Empty if the user has the role directly."""
    reason: str
    """The decision as a sentence."""
    role: NotRequired[str]
    """Role that contains the deciding rule."""
    rule: NotRequired[str]
    """The deciding rule. Empty if no rule matches, in which case the action is denied."""


class Verified(TypedDict):
    differences: list[PipelinesDifference]
    """Records that differ, at most 1,000. Empty if source and sink agree."""
    expected: int
    """Records that the source and the steps yield."""
    found: int
    """Records in the sink."""
    more: NotRequired[bool]
    """Whether more records differ than are listed."""
    next: NotRequired[str]
    """With more: the value of after with which verify-after lists the following differences."""


class Version(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    diff: NotRequired[list[Line]]
    """Changes from the previous version."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    spec: JobSpec
    """Job definition in this version."""
    updated: NotRequired[str]
    """Time of the last change."""
    version: int
    """Version number."""


class VersionList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    versions: list[Version]
    """Versions, newest first. The last 20 are retained."""


class VirtualHost(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    default_queue_type: NotRequired[Literal["classic", "quorum"]]
    """Type of the durable AMQP queues that are declared without x-queue-type. Default: classic."""
    deleting: NotRequired[bool]
    """Whether it is being deleted."""
    description: NotRequired[str]
    """Description for people."""
    max_bytes: NotRequired[int]
    """Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_connections: NotRequired[int]
    """Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_queues: NotRequired[int]
    """Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    name: str
    """Name of the virtual host."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    tags: NotRequired[list[str]]
    """Labels for people."""
    updated: NotRequired[str]
    """Time of the last change."""
    usage: NotRequired[VirtualHostUsage]
    """What it uses of its limits, if the request asked for usage."""


class VirtualHostItem(TypedDict):
    default_queue_type: NotRequired[Literal["classic", "quorum"]]
    """Type of the durable AMQP queues that are declared without x-queue-type. Default: classic."""
    description: NotRequired[str]
    """Description for people."""
    max_bytes: NotRequired[int]
    """Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_connections: NotRequired[int]
    """Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_queues: NotRequired[int]
    """Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    name: str
    """Name of the virtual host."""
    tags: NotRequired[list[str]]
    """Labels for people."""


class VirtualHostList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    vhosts: list[VirtualHost]
    """Virtual hosts, sorted by name."""


VirtualHostUsage = TypedDict("VirtualHostUsage", {  # noqa: RUF100, UP013
    "bytes": "int",
    "connections": "int",
    "incomplete": "NotRequired[bool]",
    "queues": "int",
})


class WaitingDraft(TypedDict):
    area: str
    """Name of the area."""
    author: str
    """User who last changed the content."""
    changed: Stamp
    """Revision, time and comment of the last time that the draft was saved."""
    deletion: NotRequired[bool]
    """Whether it is a drafted deletion, which is carried out by deleting the item."""
    diff: str
    """Differences from the release, in unified diff format. A sentence replaces them if they are secret, if the contents exceed 2 MiB, or if the caller may not read them."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    review: NotRequired[str]
    """Set if only a user other than the author can publish it: the group that requires review."""
    revision: int
    """Revision of the item. Pass it as if_revision to publish exactly this draft."""
    secret: NotRequired[bool]
    """Whether the draft is secret."""
    warning: NotRequired[str]
    """For a stale draft: which releases it undoes."""


class WarehouseCreateRequest(TypedDict):
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    name: str
    """Name of the area: dot-separated parts of letters, digits, _ or -."""
    parent: NotRequired[str]
    """Parent area. Defaults to the root area, default."""


class WarehouseDone(TypedDict):
    revision: int
    """Store revision of the change."""


class WarehouseElectionAcquireBody(TypedDict):
    holder: str
    """Name of the caller, such as host1:4711. Other clients can see it."""
    lease: NotRequired[str]
    """Lease to attach the claim to. If omitted, the server grants a lease with the given ttl."""
    stay: NotRequired[bool]
    """Keep the place in the queue if the wait expires."""
    ttl: NotRequired[Duration]
    """TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease."""
    wait: NotRequired[Duration]
    """Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately."""


class WarehouseLockAcquireBody(TypedDict):
    holder: str
    """Name of the caller, such as host1:4711. Other clients can see it."""
    lease: NotRequired[str]
    """Lease to attach the claim to. If omitted, the server grants a lease with the given ttl."""
    stay: NotRequired[bool]
    """Keep the place in the queue if the wait expires."""
    ttl: NotRequired[Duration]
    """TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease."""
    wait: NotRequired[Duration]
    """Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately."""


class WarehouseQuotaSetBody(TypedDict):
    if_limits: NotRequired[list[int]]
    """Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit."""
    max_bytes: NotRequired[int]
    """Maximum total size of the keys and their current values, in bytes."""
    max_keys: NotRequired[int]
    """Maximum number of keys."""
    max_watches: NotRequired[int]
    """Maximum open watches per node."""
    prefix: str
    """Key prefix that the quota applies to. Empty means all keys."""
    write_rate: NotRequired[int]
    """Maximum puts per second."""


WarehouseStatus = TypedDict("WarehouseStatus", {  # noqa: RUF100, UP013
    "bytes": "int",
    "compact_revision": "int",
    "keys": "int",
    "revision": "int",
    "stale": "NotRequired[Lag]",
    "store_revision": "int",
})


class WarehouseStep(TypedDict):
    area: str
    """Name of the area."""
    did: Literal["create", "change", "skip", "same"]
    """Action for the item: create, change, skip (it already exists) or same (it already has this content)."""
    diff: NotRequired[str]
    """For a stale draft, import or clone: the changes that it undoes, as in an item's warnings. Only the first 64 have one."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    warning: NotRequired[str]
    """What an import omitted from the item, what it does to another user's draft, or which releases a stale content undoes."""


class Webhook(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    blocked: NotRequired[str]
    """In responses: why its messages wait, if its owner is gone or lacks a permission."""
    disabled: NotRequired[bool]
    """Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it."""
    error: NotRequired[str]
    """In responses: the reason why the endpoint receives no messages or fails all of them."""
    format: NotRequired[Literal["raw", "cloudevents"]]
    """Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str]]
    """Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged."""
    if_revision: NotRequired[int]
    """Apply only if the webhook is at this revision. 0 requires that there is none."""
    new: NotRequired[bool]
    """Fail if the consumer group already has a webhook."""
    origin: NotRequired[str]
    """DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    parallel: NotRequired[int]
    """Maximum concurrent requests, from 1 to 100. Default 4."""
    paused_until: NotRequired[str]
    """In responses: the end of a pause that the endpoint requested with Retry-After."""
    previous_secret: NotRequired[str]
    """Second signing key for key rotation: requests carry both signatures. It is never returned."""
    queue: str
    """Name of the queue."""
    queue_paused: NotRequired[bool]
    """In responses: whether its messages wait because its queue or its consumer group is paused."""
    rate: NotRequired[int]
    """Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit)."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned."""
    signed: NotRequired[bool]
    """Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged."""
    timeout: NotRequired[str]
    """Request timeout, from 100ms to 10m. Default 10s."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: str
    """URL that receives each message as a POST request. A 2xx response acknowledges the message."""


class WebhookItem(TypedDict):
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    blocked: NotRequired[str]
    """In responses: why its messages wait, if its owner is gone or lacks a permission."""
    disabled: NotRequired[bool]
    """Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it."""
    error: NotRequired[str]
    """In responses: the reason why the endpoint receives no messages or fails all of them."""
    format: NotRequired[Literal["raw", "cloudevents"]]
    """Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str]]
    """Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged."""
    if_revision: NotRequired[int]
    """Apply only if the webhook is at this revision. 0 requires that there is none."""
    name: NotRequired[str]
    """Label for the reader of the manifest, and the default of queue."""
    new: NotRequired[bool]
    """Fail if the consumer group already has a webhook."""
    origin: NotRequired[str]
    """DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    parallel: NotRequired[int]
    """Maximum concurrent requests, from 1 to 100. Default 4."""
    paused_until: NotRequired[str]
    """In responses: the end of a pause that the endpoint requested with Retry-After."""
    previous_secret: NotRequired[str]
    """Second signing key for key rotation: requests carry both signatures. It is never returned."""
    queue: str
    """Name of the queue."""
    queue_paused: NotRequired[bool]
    """In responses: whether its messages wait because its queue or its consumer group is paused."""
    rate: NotRequired[int]
    """Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit)."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned."""
    signed: NotRequired[bool]
    """Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged."""
    timeout: NotRequired[str]
    """Request timeout, from 100ms to 10m. Default 10s."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: str
    """URL that receives each message as a POST request. A 2xx response acknowledges the message."""


class WebhookList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    webhooks: list[Webhook]
    """Webhooks, sorted by queue."""


class Worker(TypedDict):
    area: NotRequired[str]
    """Area of the worker's queues."""
    busy: int
    """Number of runs that the worker is executing."""
    labels: NotRequired[dict[str, str]]
    """Labels that describe the worker."""
    name: NotRequired[str]
    """Display name of the worker."""
    node: NotRequired[bool]
    """Whether the worker is a NekoQ node, which sends requests and messages."""
    queues: NotRequired[list[str]]
    """Queues that the worker serves."""
    since: str
    """Time at which the worker registered."""
    slots: int
    """Maximum concurrent runs of the worker."""
    weight: NotRequired[int]
    """Weight of the worker in weighted routing."""
    worker: str
    """ID of the worker."""


class WorkerInfo(TypedDict):
    expires: NotRequired[str]
    """When the lease expires unless it is extended, in RFC 3339."""
    held: bool
    """Whether the lease is active."""
    high_water: str
    """High-water time, in RFC 3339: no ID with this worker number has a later time."""
    holder: str
    """Current or last holder of the worker number."""
    number: int
    """Worker number."""
    token: int
    """Fencing token: the store revision at which the number was acquired; 0 after it is released."""


class WorkerList(TypedDict):
    filtered: NotRequired[bool]
    """True if items were omitted because the caller lacks permission to read them."""
    next_page_token: NotRequired[str]
    """Token for the next page. Absent on the last page."""
    workers: list[WorkerInfo]
    """All worker numbers that have ever been used."""


class WorkerTarget(TypedDict):
    input: NotRequired[str]
    """Template of the worker's input. Defaults to the run's parameters as JSON."""
    queue: str
    """Worker queue, in the job's area."""


class Written(TypedDict):
    create_revision: int
    """Revision at which the key was created."""
    key: str
    """Name of the key."""
    lease: NotRequired[str]
    """ID of the lease that the key is attached to, if any."""
    mod_revision: int
    """Revision at which the key was last changed."""
    prev_revision: int
    """Mod revision of the replaced version. 0 if the key is new."""
    revision: int
    """Revision of this write, which is the key's new mod revision."""
    store_revision: int
    """Global store revision, usable as a fencing token."""
    version: int
    """Number of puts since the key was created, starting at 1."""


class AlertsListInput(TypedDict):
    """List firing and recently resolved alerts."""


AlertsListOutput: TypeAlias = AlertList


class AlertsRuleAlertsInput(TypedDict):
    """List the alerts of one rule."""
    name: str
    """Name of the alert rule."""


AlertsRuleAlertsOutput: TypeAlias = AlertList


class AlertsRuleDeleteInput(TypedDict):
    """Delete an alert rule."""
    name: str
    """Name of the alert rule."""


AlertsRuleDeleteOutput: TypeAlias = None


class AlertsRuleGetInput(TypedDict):
    """Get an alert rule."""
    name: str
    """Name of the alert rule."""


AlertsRuleGetOutput: TypeAlias = AlertsRule


class AlertsRuleListInput(TypedDict):
    """List alert rules."""


AlertsRuleListOutput: TypeAlias = RuleList


AlertsRuleSetInput = TypedDict("AlertsRuleSetInput", {  # noqa: RUF100, UP013
    "name": "str",
    "new": "NotRequired[bool]",
    "if_revision": "NotRequired[int]",
    "above": "NotRequired[float]",
    "blocked": "NotRequired[str]",
    "email": "NotRequired[str]",
    "for": "NotRequired[Duration]",
    "on": "Literal['error_rate', 'p99', 'backlog', 'dead_letters', 'oldest_message', 'pipeline_failed', 'pipeline_stalled', 'host_offline', 'disk', 'crash_loop', 'rollback', 'backup_failed']",
    "operation": "NotRequired[str]",
    "owner": "NotRequired[str]",
    "repeat": "NotRequired[Duration]",
    "revision": "NotRequired[int]",
    "secret": "NotRequired[str]",
    "target": "NotRequired[str]",
    "topic": "NotRequired[str]",
    "url": "NotRequired[str]",
    "window": "NotRequired[Duration]",
})


AlertsRuleSetOutput: TypeAlias = AlertsRule


class AlertsRuleTestInput(TypedDict):
    """Send a test notification."""
    name: str
    """Name of the alert rule."""


AlertsRuleTestOutput: TypeAlias = None


class AlertsSilenceDeleteInput(TypedDict):
    """End and delete a silence."""
    name: str
    """Name of the silence."""


AlertsSilenceDeleteOutput: TypeAlias = None


class AlertsSilenceListInput(TypedDict):
    """List silences."""


AlertsSilenceListOutput: TypeAlias = SilenceList


AlertsSilenceSetInput = TypedDict("AlertsSilenceSetInput", {  # noqa: RUF100, UP013
    "name": "str",
    "new": "NotRequired[bool]",
    "actor": "NotRequired[str]",
    "comment": "NotRequired[str]",
    "ends": "NotRequired[str]",
    "for": "NotRequired[Duration]",
    "job": "NotRequired[str]",
    "rule": "NotRequired[str]",
    "starts": "NotRequired[str]",
    "state": "NotRequired[Literal['pending', 'active', 'expired']]",
    "target": "NotRequired[str]",
})


AlertsSilenceSetOutput: TypeAlias = Silence


class AppsApplyInput(TypedDict):
    """Create or update an app."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    new: NotRequired[bool]
    """Fail if the app already exists."""
    if_changed: NotRequired[bool]
    """If this is the definition that was last applied, do not undo a rollback or a stop, and do not repeat a failed release. Manifests are applied this way."""
    before_release: NotRequired[HookSpec]
    """A command that runs once before each release, such as a database migration."""
    command: NotRequired[list[str]]
    """Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar."""
    env: NotRequired[dict[str, str]]
    """Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign."""
    files: NotRequired[dict[str, str]]
    """Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them."""
    handles: NotRequired[list[str]]
    """Message types that the app handles as a processor."""
    hosts: NotRequired[dict[str, str]]
    """The app runs on the hosts in its area or below it that have all of these labels."""
    package: NotRequired[dict[str, str]]
    """SHA-256 of an uploaded package by platform, such as linux/amd64, or any."""
    package_file: NotRequired[str]
    """If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar."""
    restart: NotRequired[RestartSpec]
    """Reasons for a restart, besides the end of the process."""
    service: NotRequired[ServiceSpec]
    """Registers the app in discovery."""
    stop: NotRequired[StopSpec]
    """How the processes are stopped."""
    update: NotRequired[UpdateSpec]
    """How releases are rolled out."""
    user: NotRequired[str]
    """User to run as, who may also call through the app's sidecar. Defaults to the agent's user."""
    uses: NotRequired[list[str]]
    """Services to call through the sidecar. Each gives a variable such as ORDERS_URL."""


AppsApplyOutput: TypeAlias = AppliedApp


class AppsDeleteInput(TypedDict):
    """Stop and delete an app and its history."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsDeleteOutput: TypeAlias = None


class AppsGetInput(TypedDict):
    """Get an app with its rollout and instances."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsGetOutput: TypeAlias = App


class AppsListInput(TypedDict):
    """List apps."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Only apps in this area."""
    host: NotRequired[str]
    """Only apps that select this host."""


AppsListOutput: TypeAlias = AppList


class AppsLogsInput(TypedDict):
    """Read the logs of an app from its hosts."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    host: NotRequired[str]
    """Only this host."""
    lines: NotRequired[int]
    """Number of last lines from each host that has no cursor, 1 to 10000. Defaults to 100."""
    after: NotRequired[list[str]]
    """Cursors of an earlier response, to get only what was written since."""


AppsLogsOutput: TypeAlias = Logs


class AppsPromoteInput(TypedDict):
    """Continue a rollout after its canary."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsPromoteOutput: TypeAlias = App


class AppsReleasesInput(TypedDict):
    """List the last 20 releases of an app."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsReleasesOutput: TypeAlias = ReleaseList


class AppsRestartInput(TypedDict):
    """Restart an app in batches, or start a stopped one."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsRestartOutput: TypeAlias = App


class AppsRollbackInput(TypedDict):
    """Roll an app back."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    if_revision: NotRequired[int]
    """Apply only if the app is at this revision."""
    release: NotRequired[int]
    """Number of the release to return to. Defaults to the last completed one during a rollout, and else to the one that the current release replaced."""


AppsRollbackOutput: TypeAlias = App


class AppsStopInput(TypedDict):
    """Stop an app on all hosts."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""


AppsStopOutput: TypeAlias = App


class AppsWatchInput(TypedDict):
    """Watch an app."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


AppsWatchOutput: TypeAlias = App


class AreasCreateInput(TypedDict):
    """Create an area."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    name: str
    """Name of the area: dot-separated parts of letters, digits, _ or -."""
    parent: NotRequired[str]
    """Parent area. Defaults to the root area, default."""


AreasCreateOutput: TypeAlias = Area


class AreasCreatePutInput(TypedDict):
    """Create an area."""
    name: str
    """Name of the area: dot-separated parts of letters, digits, _ or -."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    parent: NotRequired[str]
    """Parent area. Defaults to the root area, default."""


AreasCreatePutOutput: TypeAlias = Area


class AreasDeleteInput(TypedDict):
    """Delete an area."""
    name: str
    """Name of the area."""
    if_revision: NotRequired[int]
    """Apply only if the area is at this revision."""


AreasDeleteOutput: TypeAlias = Deleted


class AreasGetInput(TypedDict):
    """Get an area."""
    name: str
    """Name of the area."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


AreasGetOutput: TypeAlias = Area


class AreasLevelsInput(TypedDict):
    """List the ancestors of an area."""
    name: str
    """Name of the area."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


AreasLevelsOutput: TypeAlias = Levels


class AreasListInput(TypedDict):
    """List or watch areas."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    parent: NotRequired[str]
    """Return only the direct children of this area."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    revision: NotRequired[int]
    """Tree revision that the caller already has; only later changes are returned. If omitted, the whole tree is returned first."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


AreasListOutput: TypeAlias = AreaList | Change


class AreasUpdateInput(TypedDict):
    """Move an area or change its description."""
    name: str
    """Name of the area."""
    if_revision: NotRequired[int]
    """Apply only if the area is at this revision."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    parent: NotRequired[str]
    """New parent area."""


AreasUpdateOutput: TypeAlias = Area


AuditExportInput = TypedDict("AuditExportInput", {  # noqa: RUF100, UP013
    "who": "NotRequired[str]",
    "door": "NotRequired[str]",
    "from": "NotRequired[str]",
    "kind": "NotRequired[str]",
    "name": "NotRequired[str]",
    "prefix": "NotRequired[str]",
    "action": "NotRequired[str]",
    "result": "NotRequired[str]",
    "since": "NotRequired[str]",
    "until": "NotRequired[str]",
    "revision": "NotRequired[int]",
    "request_id": "NotRequired[str]",
    "after": "NotRequired[int]",
})


AuditExportOutput: TypeAlias = bytes


AuditListInput = TypedDict("AuditListInput", {  # noqa: RUF100, UP013
    "who": "NotRequired[str]",
    "door": "NotRequired[str]",
    "from": "NotRequired[str]",
    "kind": "NotRequired[str]",
    "name": "NotRequired[str]",
    "prefix": "NotRequired[str]",
    "action": "NotRequired[str]",
    "result": "NotRequired[Literal['done', 'refused']]",
    "since": "NotRequired[str]",
    "until": "NotRequired[str]",
    "revision": "NotRequired[int]",
    "request_id": "NotRequired[str]",
    "stale": "NotRequired[bool]",
    "limit": "NotRequired[int]",
    "page_token": "NotRequired[str]",
    "consistency": "NotRequired[Literal['linearizable', 'stale']]",
})


AuditListOutput: TypeAlias = Lines


class AuditVerifyInput(TypedDict):
    """Verify the integrity of the audit log."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    head: NotRequired[str]
    """Head hash from an earlier verification; it must still be part of the chain."""


AuditVerifyOutput: TypeAlias = AuditVerdict


class AuthAccessTokenInput(TypedDict):
    """Get an access token."""
    audience: NotRequired[str]
    """Intended recipient of the token, such as the service you will call. Only that recipient accepts it. Default: nekoq, the servers."""
    key: NotRequired[str]
    """ID of a service account key."""
    nonce: NotRequired[str]
    """Arbitrary string. A proof is accepted only once; a different nonce gives a different proof."""
    proof: NotRequired[str]
    """Hex-encoded HMAC-SHA256 of key, time and nonce, joined by newlines (no trailing newline), keyed with the secret."""
    refresh_token: NotRequired[str]
    """Refresh token returned with an earlier access token."""
    secret: NotRequired[str]
    """The key's secret. Alternatively, send time and proof."""
    time: NotRequired[int]
    """Time of the proof in Unix seconds. It must be within auth.proof_window of the server's clock."""


AuthAccessTokenOutput: TypeAlias = AccessToken


class AuthAccountDeleteInput(TypedDict):
    """Delete a service account."""
    service: str
    """Service account name."""


AuthAccountDeleteOutput: TypeAlias = None


class AuthAccountListInput(TypedDict):
    """List service accounts with their keys."""


AuthAccountListOutput: TypeAlias = AccountList


class AuthAccountRegisterInput(TypedDict):
    """Self-register a service account."""
    service: str
    """Service account name."""


AuthAccountRegisterOutput: TypeAlias = NewKey


class AuthAccountSetInput(TypedDict):
    """Create or update a service account."""
    service: str
    """Service account name."""
    new: NotRequired[bool]
    """Fail if the account already exists."""
    description: NotRequired[str]
    """Description of the account, up to 256 bytes."""
    disabled: NotRequired[bool]
    """Disable the account, which then has no permissions."""
    if_roles: NotRequired[list[str]]
    """Apply only if the account has exactly these roles, in the order of a response."""
    networks: NotRequired[list[str]]
    """Networks and addresses from which the account may connect; a leading ! denies one. An empty list allows all."""
    roles: NotRequired[list[str]]
    """Complete list of the account's roles."""


AuthAccountSetOutput: TypeAlias = Account


AuthCanInput = TypedDict("AuthCanInput", {  # noqa: RUF100, UP013
    "user": "NotRequired[str]",
    "action": "NotRequired[Literal['read', 'watch', 'write', 'delete', 'draft', 'publish', 'consume', 'admin']]",
    "resource": "NotRequired[str]",
    "door": "NotRequired[str]",
    "from": "NotRequired[str]",
    "client_id": "NotRequired[str]",
})


AuthCanOutput: TypeAlias = Verdict


class AuthCertificateCreateInput(TypedDict):
    """Sign a client certificate for a user."""
    user: str
    """User name."""
    request: str
    """PEM certificate signing request for an ECDSA P-256 key. Everything in it except the public key is ignored."""
    ttl: NotRequired[Duration]
    """Validity period of the certificate, at most one year. Default: 90 days. For a user who logs in through single sign-on, the default and the maximum are 30 days."""


AuthCertificateCreateOutput: TypeAlias = Certificate


class AuthDeviceInput(TypedDict):
    """Start a device login."""


AuthDeviceOutput: TypeAlias = Device


class AuthDeviceSessionInput(TypedDict):
    """Wait for a device login to complete."""
    device_code: str
    """The device_code returned when the login started."""
    interval: NotRequired[int]
    """The interval that was last returned, in seconds. Default: 5. More than 60 is taken as 60."""


AuthDeviceSessionOutput: TypeAlias = DeviceSession


class AuthDisableInput(TypedDict):
    """Disable authentication."""


AuthDisableOutput: TypeAlias = AccessSelf


class AuthEnableInput(TypedDict):
    """Enable authentication."""
    password: NotRequired[str]
    """Password for user root, if that user does not exist yet."""


AuthEnableOutput: TypeAlias = AccessSelf


class AuthGroupDeleteInput(TypedDict):
    """Delete a user group."""
    group: str
    """Group name."""


AuthGroupDeleteOutput: TypeAlias = None


class AuthGroupListInput(TypedDict):
    """List groups with their members and roles."""


AuthGroupListOutput: TypeAlias = UserGroupList


class AuthGroupSetInput(TypedDict):
    """Create or update a user group."""
    group: str
    """Group name."""
    new: NotRequired[bool]
    """Fail if the group already exists."""
    add: NotRequired[list[str]]
    """Members to add; other members are unchanged."""
    description: NotRequired[str]
    """Description of the group, up to 256 bytes."""
    if_roles: NotRequired[list[str]]
    """Apply only if the group has exactly these roles, in the order of a response."""
    members: NotRequired[list[str]]
    """Complete list of members, up to 10,000: users, and service accounts as service/NAME."""
    remove: NotRequired[list[str]]
    """Members to remove; other members are unchanged."""
    roles: NotRequired[list[str]]
    """Complete list of the group's roles."""


AuthGroupSetOutput: TypeAlias = UserGroup


class AuthImportInput(TypedDict):
    """Import a batch of users and roles."""
    delete_roles: NotRequired[list[str]]
    """Roles to delete."""
    delete_users: NotRequired[list[str]]
    """Users to delete."""
    fence: Fence
    """The migration and the number of this batch."""
    origin: str
    """Label that marks the users and roles of this migration."""
    roles: NotRequired[list[ImportedRole]]
    """Roles to create or replace."""
    users: NotRequired[list[ImportedUser]]
    """Users and service accounts to create or replace."""


AuthImportOutput: TypeAlias = None


class AuthImportDigestsInput(TypedDict):
    """List the digests of imported users and roles."""
    origin: NotRequired[str]
    """Label that marks the users and roles of a migration."""


AuthImportDigestsOutput: TypeAlias = AccountDigests


class AuthKeyCreateInput(TypedDict):
    """Create a service account key."""
    service: str
    """Service account name."""
    ttl: NotRequired[Duration]
    """Lifetime of the key. Default: no expiry."""


AuthKeyCreateOutput: TypeAlias = NewKey


class AuthKeyDeleteInput(TypedDict):
    """Delete a service account key."""
    service: str
    """Service account name."""
    key: str
    """Key ID."""
    cascade: NotRequired[bool]
    """Also revoke the API tokens and service account keys that the key created, directly or through others."""
    keep_created: NotRequired[bool]
    """Keep the API tokens and service account keys that the key created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."""


AuthKeyDeleteOutput: TypeAlias = None


class AuthLoginInput(TypedDict):
    """Log in with a password."""
    password: NotRequired[str]
    """The user's password."""
    token: NotRequired[str]
    """A token to use instead of user and password. The token itself becomes the session, with its rules and expiry."""
    user: NotRequired[str]
    """User name."""


AuthLoginOutput: TypeAlias = Session


class AuthLogoutInput(TypedDict):
    """Log out."""


AuthLogoutOutput: TypeAlias = None


AuthOidcInput = TypedDict("AuthOidcInput", {  # noqa: RUF100, UP013
    "return": "NotRequired[str]",
})


AuthOidcOutput: TypeAlias = None


class AuthOidcCallbackInput(TypedDict):
    """Complete an OpenID Connect login."""
    code: NotRequired[str]
    """Set by the provider."""
    state: NotRequired[str]
    """Set by the provider."""
    error: NotRequired[str]
    """Set by the provider."""
    error_description: NotRequired[str]
    """Set by the provider."""


AuthOidcCallbackOutput: TypeAlias = None


class AuthPasswordInput(TypedDict):
    """Change your own password."""
    new: str
    """New password, up to 1,024 bytes."""
    old: str
    """Current password."""


AuthPasswordOutput: TypeAlias = None


class AuthPublicKeysInput(TypedDict):
    """Get the public keys that verify access tokens."""


AuthPublicKeysOutput: TypeAlias = PublicKeys


class AuthRoleDeleteInput(TypedDict):
    """Delete a role."""
    role: str
    """Role name."""


AuthRoleDeleteOutput: TypeAlias = None


class AuthRoleListInput(TypedDict):
    """List roles with their rules."""


AuthRoleListOutput: TypeAlias = RoleList


class AuthRoleSetInput(TypedDict):
    """Create or update a role."""
    role: str
    """Role name."""
    new: NotRequired[bool]
    """Fail if the role already exists."""
    description: NotRequired[str]
    """Description of the role, up to 256 bytes."""
    if_rules: NotRequired[list[str]]
    """Apply only if the role has exactly these rules, in the order of a response."""
    rules: list[str]
    """The role's rules, such as allow read,write key/app/*"""


AuthRoleSetOutput: TypeAlias = Role


class AuthRotateInput(TypedDict):
    """Rotate the signing key for access tokens."""
    now: NotRequired[bool]
    """Rotate immediately and invalidate all access tokens."""


AuthRotateOutput: TypeAlias = PublicKeys


class AuthRulesExplainInput(TypedDict):
    """Show what rules cover, without saving them."""
    rules: list[str]
    """Rules, such as allow read,write key/app/*"""


AuthRulesExplainOutput: TypeAlias = Explanations


class AuthSelfInput(TypedDict):
    """Get the caller's identity and the authentication status."""


AuthSelfOutput: TypeAlias = AccessSelf


class AuthSessionEndInput(TypedDict):
    """End a session."""
    id: str
    """Session ID."""


AuthSessionEndOutput: TypeAlias = None


class AuthSessionListInput(TypedDict):
    """List sessions."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    user: NotRequired[str]
    """Return only this user's sessions."""


AuthSessionListOutput: TypeAlias = SessionList


class AuthTokenCreateInput(TypedDict):
    """Create an API token."""
    name: NotRequired[str]
    """Label that describes the token's purpose."""
    rules: NotRequired[list[str]]
    """Rules that restrict the token, at least one. Default: all permissions of its user."""
    ttl: NotRequired[Duration]
    """Lifetime of the token. Default: no expiry. For a user who logs in through single sign-on, the default and the maximum are 30 days. It ends with the token or key that creates it, unless the caller is an administrator of the user and at most one of them uses single sign-on."""
    user: NotRequired[str]
    """User whose permissions the token has. Default: the caller."""


AuthTokenCreateOutput: TypeAlias = NewToken


class AuthTokenDeleteInput(TypedDict):
    """Revoke an API token."""
    id: str
    """Token ID: the part after nqt_."""
    cascade: NotRequired[bool]
    """Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already."""
    keep_created: NotRequired[bool]
    """Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."""


AuthTokenDeleteOutput: TypeAlias = None


class AuthTokenListInput(TypedDict):
    """List API tokens."""


AuthTokenListOutput: TypeAlias = TokenList


class AuthTokenRevokeInput(TypedDict):
    """Revoke an API token, and list the credentials that it created."""
    id: str
    """Token ID: the part after nqt_."""
    cascade: NotRequired[bool]
    """Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already."""
    keep_created: NotRequired[bool]
    """Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."""


AuthTokenRevokeOutput: TypeAlias = Revocation


class AuthUserDeleteInput(TypedDict):
    """Delete a user."""
    user: str
    """User name."""


AuthUserDeleteOutput: TypeAlias = None


class AuthUserListInput(TypedDict):
    """List users."""


AuthUserListOutput: TypeAlias = UserList


class AuthUserSessionsEndInput(TypedDict):
    """End all sessions of a user."""
    user: str
    """User name."""


AuthUserSessionsEndOutput: TypeAlias = None


class AuthUserSetInput(TypedDict):
    """Create or update a user."""
    user: str
    """User name."""
    new: NotRequired[bool]
    """Fail if the user already exists."""
    description: NotRequired[str]
    """Description of the user, up to 256 bytes."""
    disabled: NotRequired[bool]
    """Disable the user, who then has no permissions."""
    if_roles: NotRequired[list[str]]
    """Apply only if the user has exactly these roles, in the order of a response."""
    networks: NotRequired[list[str]]
    """Networks and addresses from which the user may connect; a leading ! denies one. An empty list allows all."""
    password: NotRequired[str]
    """New password; \"\" removes it, so that the user can authenticate only with tokens."""
    roles: NotRequired[list[str]]
    """Complete list of the user's roles. root, system:operator, system:reader and system:runtime are built in."""


AuthUserSetOutput: TypeAlias = User


class AuthoritiesInput(TypedDict):
    """Get the CA certificates that clients should trust."""


AuthoritiesOutput: TypeAlias = bytes


class BackupListInput(TypedDict):
    """List a node's backups and the result of the last one."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


BackupListOutput: TypeAlias = Backups


class BackupSaveInput(TypedDict):
    """Write a backup to a node's backup directory."""
    allow_incomplete: NotRequired[bool]
    """Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


BackupSaveOutput: TypeAlias = File


class BackupStatusInput(TypedDict):
    """Get the lag of the backups, and the periods that can be restored."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


BackupStatusOutput: TypeAlias = BackupStatus


class BackupTakeInput(TypedDict):
    """Download an online backup."""
    node: NotRequired[str]
    """ID of the node that takes the backup. Default: the node that receives the request."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    no_streams: NotRequired[bool]
    """Exclude the JetStream streams."""
    allow_incomplete: NotRequired[bool]
    """Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


BackupTakeOutput: TypeAlias = bytes


class BackupUploadInput(TypedDict):
    """Upload a full backup to backup.url."""
    allow_incomplete: NotRequired[bool]
    """Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


BackupUploadOutput: TypeAlias = File


class ConfigCloneInput(TypedDict):
    """Copy a group to another group or area."""
    comment: NotRequired[str]
    """Reason for the change."""
    draft: NotRequired[bool]
    """Save the items as drafts instead of publishing them."""
    dry_run: NotRequired[bool]
    """Report the changes without applying them."""
    force: NotRequired[bool]
    """Copy even if that replaces another user's draft or breaks a reference. This is audited."""
    from_area: str
    """Area to copy from."""
    from_group: str
    """Group to copy from."""
    if_exists: NotRequired[Literal["fail", "skip", "overwrite"]]
    """Action for items that already exist: fail (default), skip or overwrite."""
    keys: NotRequired[list[str]]
    """Copy only these keys. Omit the field to copy all; an empty list is rejected."""
    to_area: str
    """Area to copy to."""
    to_group: NotRequired[str]
    """Group to copy to. Defaults to from_group."""


ConfigCloneOutput: TypeAlias = Outcome


class ConfigCompareInput(TypedDict):
    """Compare two groups key by key."""
    left_area: str
    """Area of the left side."""
    left_group: str
    """Group of the left side."""
    right_area: str
    """Area of the right side."""
    right_group: NotRequired[str]
    """Group of the right side. Defaults to left_group."""
    effective: NotRequired[bool]
    """Compare the effective configuration, including inherited values, instead of only the items stored in the two groups."""
    diff: NotRequired[bool]
    """Include the differences in unified diff format."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigCompareOutput: TypeAlias = Comparison


class ConfigDeleteInput(TypedDict):
    """Delete an item."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    force: NotRequired[bool]
    """Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction."""


ConfigDeleteOutput: TypeAlias = Item


ConfigDiffInput = TypedDict("ConfigDiffInput", {  # noqa: RUF100, UP013
    "area": "str",
    "group": "str",
    "key": "str",
    "from": "str",
    "to": "str",
    "stale": "NotRequired[bool]",
    "consistency": "NotRequired[Literal['linearizable', 'stale']]",
})


ConfigDiffOutput: TypeAlias = Diff


class ConfigDiscardInput(TypedDict):
    """Discard a draft."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    force: NotRequired[bool]
    """Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction."""


ConfigDiscardOutput: TypeAlias = Item


class ConfigDraftInput(TypedDict):
    """Save a draft."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: str
    """Content of the draft."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    force: NotRequired[bool]
    """Replace the draft even if it is another user's. This is audited. Not allowed in a transaction."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


ConfigDraftOutput: TypeAlias = Item


class ConfigDraftDeletionInput(TypedDict):
    """Draft the deletion of an item."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    force: NotRequired[bool]
    """Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""


ConfigDraftDeletionOutput: TypeAlias = Item


class ConfigDraftsInput(TypedDict):
    """List waiting drafts with their differences."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Filter by area."""
    group: NotRequired[str]
    """Filter by group. Without area, a group that requires review also selects the items that it uses."""


ConfigDraftsOutput: TypeAlias = DraftList


class ConfigEffectiveInput(TypedDict):
    """Get the effective configuration."""
    group: str
    """Group."""
    area: NotRequired[str]
    """Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area."""
    client: NotRequired[str]
    """Client name. Percentage-based canary releases select clients by a hash of it."""
    ip: NotRequired[str]
    """IP address of the client, if it differs from the connection's."""
    labels: NotRequired[str]
    """Labels of the client, such as a=1,b=2."""
    hash: NotRequired[str]
    """Hash of the configuration that the client already has. Values are returned only if the current hash differs."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    explain: NotRequired[bool]
    """Include each key's candidate values from every area, and the keys that the client does not receive. Cannot be combined with hash, wait or an event stream."""
    revision: NotRequired[str]
    """Event ID to resume after, for clients that cannot send Last-Event-ID. If hash is given, the event's revision is sufficient."""
    wait: NotRequired[str]
    """Long poll: maximum time to wait for the configuration to differ from hash, such as 30s. Limited by http.max_wait."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigEffectiveOutput: TypeAlias = Effective


class ConfigEffectiveGetInput(TypedDict):
    """Get the effective configuration."""
    group: str
    """Group."""
    area: NotRequired[str]
    """Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area."""
    client: NotRequired[str]
    """Client name. Percentage-based canary releases select clients by a hash of it."""
    ip: NotRequired[str]
    """IP address of the client, if it differs from the connection's."""
    labels: NotRequired[str]
    """Labels of the client, such as a=1,b=2."""
    hash: NotRequired[str]
    """Hash of the configuration that the client already has. Values are returned only if the current hash differs."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    explain: NotRequired[bool]
    """Include each key's candidate values from every area, and the keys that the client does not receive. Cannot be combined with hash, wait or an event stream."""
    key: str
    """Key."""
    revision: NotRequired[str]
    """Event ID to resume after, for clients that cannot send Last-Event-ID. If hash is given, the event's revision is sufficient."""
    wait: NotRequired[str]
    """Long poll: maximum time to wait for the configuration to differ from hash, such as 30s. Limited by http.max_wait."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigEffectiveGetOutput: TypeAlias = Effective


ConfigExportInput = TypedDict("ConfigExportInput", {  # noqa: RUF100, UP013
    "area": "NotRequired[str]",
    "group": "NotRequired[str]",
    "with": "NotRequired[str]",
})


ConfigExportOutput: TypeAlias = bytes


class ConfigGrayInput(TypedDict):
    """Create or update a canary (gray) release."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    name: str
    """Name of the canary (gray) release."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: NotRequired[str]
    """Content of the canary release. Required for a new one."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    draft: NotRequired[bool]
    """Move the item's draft into the canary release, instead of sending content."""
    force: NotRequired[bool]
    """Start or widen the canary release even if its content is stale, or if it breaks a reference. This is audited. Not allowed in a transaction."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first. Defaults to 0 for a new canary release."""
    rule: NotRequired[Rule]
    """Rule that selects the clients. Required for a new canary release."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


ConfigGrayOutput: TypeAlias = Item


class ConfigGrayDropInput(TypedDict):
    """Delete a canary (gray) release."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    name: str
    """Name of the canary (gray) release."""
    force: NotRequired[bool]
    """End the canary release even if that undoes a later release or breaks a reference. This is audited. Not allowed in a transaction."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""


ConfigGrayDropOutput: TypeAlias = Item


class ConfigGrayPromoteInput(TypedDict):
    """Promote a canary (gray) release."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    name: str
    """Name of the canary (gray) release."""
    force: NotRequired[bool]
    """End the canary release even if that undoes a later release or breaks a reference. This is audited. Not allowed in a transaction."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""


ConfigGrayPromoteOutput: TypeAlias = Item


class ConfigGroupDeleteInput(TypedDict):
    """Delete the settings of a group."""
    name: str
    """Name of the group or scope."""


ConfigGroupDeleteOutput: TypeAlias = WarehouseDone


class ConfigGroupPutInput(TypedDict):
    """Set the settings of a group."""
    name: str
    """Name of the group."""
    new: NotRequired[bool]
    """Fail if the group already has settings."""
    if_revision: NotRequired[int]
    """Apply only if the group's settings are at this revision. 0 requires that there are none."""
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    description: NotRequired[str]
    """Free-text description."""
    quotes: NotRequired[list[str]]
    """Groups to include. A key that this group lacks is taken from the first included group that has it."""
    review: NotRequired[bool]
    """Require that a change is published by a user other than its last author. If omitted, the group keeps its setting."""
    warnings: NotRequired[list[str]]
    """In the response to a change: what keeps the group's changes from being published."""


ConfigGroupPutOutput: TypeAlias = Group


class ConfigGroupsInput(TypedDict):
    """List groups that have settings."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigGroupsOutput: TypeAlias = GroupList


class ConfigHistoryInput(TypedDict):
    """List the releases of an item."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigHistoryOutput: TypeAlias = HistoryList


class ConfigImportInput(TypedDict):
    """Import an archive."""
    area: NotRequired[str]
    """Import all items into this area."""
    group: NotRequired[str]
    """Import all items into this group."""
    if_exists: NotRequired[str]
    """Action for items that already exist: fail (default), skip or overwrite."""
    draft: NotRequired[bool]
    """Save the items as drafts instead of publishing them."""
    force: NotRequired[bool]
    """Import even if that replaces another user's draft or a scheduled release, or makes a referring item invalid. This is audited."""
    dry_run: NotRequired[bool]
    """Report the changes without applying them."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    body: bytes
    """The request body."""


ConfigImportOutput: TypeAlias = Outcome


class ConfigItemInput(TypedDict):
    """Get an item and its content."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    which: NotRequired[str]
    """Content to return: release (default), draft, scheduled, schema, gray:NAME or a release number."""
    reveal: NotRequired[bool]
    """Return the content even if it is secret. Requires read permission on secret/AREA/GROUP/KEY."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigItemOutput: TypeAlias = ItemContent


class ConfigItemsInput(TypedDict):
    """List items."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Filter by area."""
    group: NotRequired[str]
    """Filter by group. Without area, the group is matched in all areas."""
    prefix: NotRequired[str]
    """Filter by key prefix. Requires group."""
    has: NotRequired[list[str]]
    """Return only items in one of these states: draft, scheduled, gray or deleted."""
    deleted: NotRequired[bool]
    """Include deleted items whose history is still retained."""
    latest: NotRequired[int]
    """Return only this many of the most recently changed items, newest first. Maximum 100."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigItemsOutput: TypeAlias = ItemList


class ConfigListenersInput(TypedDict):
    """List listening clients."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Filter by area."""
    group: NotRequired[str]
    """Filter by group."""
    key: NotRequired[str]
    """Filter by key."""
    explain: NotRequired[bool]
    """Include whether each client is up to date and which canary releases it receives."""


ConfigListenersOutput: TypeAlias = ListenerList


class ConfigOverviewInput(TypedDict):
    """Count items by group."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigOverviewOutput: TypeAlias = Overview


class ConfigPublishInput(TypedDict):
    """Publish."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    at: NotRequired[str]
    """Schedule the release for this time (RFC 3339) instead of publishing immediately."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    content: NotRequired[str]
    """Content to publish instead of the draft."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    force: NotRequired[bool]
    """Publish even if that undoes a later release or breaks a reference. With at: schedule even a stale draft, and replace a scheduled release. This is audited. Not allowed in a transaction."""
    secret: NotRequired[bool]
    """Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."""


ConfigPublishOutput: TypeAlias = Item


class ConfigPublishDraftsInput(TypedDict):
    """Publish several drafts atomically."""
    as_seen: NotRequired[bool]
    """If the caller has looked at one of the drafts that need review, fail unless it has looked at all of them as they are now. Also fail if a draft that it has seen in their groups is gone."""
    at: NotRequired[str]
    """Schedule the release for this time (RFC 3339) instead of publishing immediately."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes. Defaults to each draft's comment."""
    force: NotRequired[bool]
    """Publish even if that undoes later releases or breaks references. With at: schedule even stale drafts, and replace scheduled releases. This is audited."""
    items: list[DraftOf]
    """Items whose drafts to publish."""


ConfigPublishDraftsOutput: TypeAlias = Outcome


class ConfigRollbackInput(TypedDict):
    """Roll back to an earlier release."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    force: NotRequired[bool]
    """Publish even if that breaks a reference, or an item that refers to this one. This is audited. Not allowed in a transaction."""
    number: int
    """Number of the release to restore."""


ConfigRollbackOutput: TypeAlias = Item


class ConfigScopeDeleteInput(TypedDict):
    """Delete a scope."""
    name: str
    """Name of the group or scope."""


ConfigScopeDeleteOutput: TypeAlias = WarehouseDone


class ConfigScopePutInput(TypedDict):
    """Create or update a scope."""
    name: str
    """Name of the scope."""
    new: NotRequired[bool]
    """Fail if the scope already exists."""
    if_revision: NotRequired[int]
    """Apply only if the scope is at this revision. 0 requires that it does not exist."""
    area: str
    """Area assigned to matching clients."""
    changed: NotRequired[Stamp]
    """Revision, time and author of the last change."""
    priority: NotRequired[int]
    """Evaluation order: highest priority first, then by name."""
    rule: Rule
    """Rule that selects the clients of the scope."""


ConfigScopePutOutput: TypeAlias = Scope


class ConfigScopesInput(TypedDict):
    """List scopes."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


ConfigScopesOutput: TypeAlias = ScopeList


class ConfigSettingsInput(TypedDict):
    """Change an item's description, schema or read-only flag."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    read_only: NotRequired[bool]
    """Reject all changes to the item's content."""
    schema: NotRequired[str]
    """JSON Schema, as text, that the content must match. An empty string removes the schema."""


ConfigSettingsOutput: TypeAlias = Item


class ConfigUnscheduleInput(TypedDict):
    """Cancel a scheduled release."""
    area: str
    """Name of the area."""
    group: str
    """Configuration group, such as an application name."""
    key: str
    """Key of the item. Keys that begin with _ are hidden from clients."""
    comment: NotRequired[str]
    """Reason for the change. Maximum 256 bytes."""
    if_revision: NotRequired[int]
    """Apply only if the item is at this revision. 0 requires that the item does not exist."""
    force: NotRequired[bool]
    """Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction."""


ConfigUnscheduleOutput: TypeAlias = Item


class ConfigValidateInput(TypedDict):
    """Validate content without publishing it."""
    area: NotRequired[str]
    """Name of the area."""
    content: NotRequired[str]
    """Content to validate."""
    content_type: NotRequired[Literal["text", "json", "yaml", "toml", "properties"]]
    """Content type. Defaults to the item's current type, or else to the type that the key's extension implies."""
    group: NotRequired[str]
    """Name of the group."""
    key: NotRequired[str]
    """Key of the item. Its extension determines the content type if none is given or stored."""
    which: NotRequired[str]
    """Validate stored content instead of submitted content: release, draft, scheduled, gray:NAME or a release number."""


ConfigValidateOutput: TypeAlias = Validity


class DocsInput(TypedDict):
    """Browse the API reference."""


DocsOutput: TypeAlias = str


class DocsFileInput(TypedDict):
    """Get an asset of the API reference page."""
    file: str


DocsFileOutput: TypeAlias = None


class HealthzInput(TypedDict):
    """Check liveness."""
    verbose: NotRequired[str]
    """If present, add one line per component to the response."""


HealthzOutput: TypeAlias = str


class HostsCommandCancelInput(TypedDict):
    """Skip the hosts that have not started a command."""
    command: str
    """ID of the command."""


HostsCommandCancelOutput: TypeAlias = Command


class HostsCommandFollowInput(TypedDict):
    """Follow the results of a command."""
    command: str
    """ID of the command."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


HostsCommandFollowOutput: TypeAlias = Progress


class HostsCommandGetInput(TypedDict):
    """Get a command and its progress."""
    command: str
    """ID of the command."""


HostsCommandGetOutput: TypeAlias = Command


class HostsCommandListInput(TypedDict):
    """List commands, newest first."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    host: NotRequired[str]
    """Only commands that selected this host."""


HostsCommandListOutput: TypeAlias = CommandList


class HostsCommandRetryInput(TypedDict):
    """Repeat a finished command on the hosts where it did not succeed."""
    command: str
    """ID of the command."""


HostsCommandRetryOutput: TypeAlias = Command


class HostsDispatchInput(TypedDict):
    """Run a command or call a processor on hosts."""
    all: NotRequired[bool]
    """Select all hosts."""
    area: NotRequired[str]
    """Select only hosts in this area or below it."""
    args: NotRequired[list[str]]
    """For the type command: its arguments. No shell interprets them."""
    batch: NotRequired[str]
    """Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel."""
    command: NotRequired[str]
    """For the type command: a name from the host's allow-list."""
    deep: NotRequired[bool]
    """Also pass the command and the labels down to attached clusters."""
    expire: NotRequired[Duration]
    """How long to wait for offline hosts, up to 72h. By default they fail at once."""
    hosts: NotRequired[list[str]]
    """Select these hosts."""
    input: NotRequired[str]
    """For a processor: the message body."""
    key: NotRequired[str]
    """Deduplication key. While the caller's command with this key is stored, it is returned and nothing runs again. Reusing the key for another message is rejected."""
    labels: NotRequired[dict[str, str]]
    """Select the hosts that have all of these labels."""
    max_failed: NotRequired[int]
    """Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run."""
    timeout: NotRequired[Duration]
    """Time limit on each host, 1s to 24h. Defaults to 1m."""
    type: NotRequired[str]
    """Message type of a processor. Defaults to command."""


HostsDispatchOutput: TypeAlias = Command


class HostsHostGetInput(TypedDict):
    """Get a host and its history."""
    host: str
    """Name of the host."""


HostsHostGetOutput: TypeAlias = Host


class HostsHostListInput(TypedDict):
    """List hosts."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Only hosts in this area or below it."""
    label: NotRequired[list[str]]
    """Only hosts with all of these labels, each as NAME=VALUE."""


HostsHostListOutput: TypeAlias = HostList


class HostsHostMaintenanceInput(TypedDict):
    """Turn maintenance mode on or off."""
    host: str
    """Name of the host."""
    on: bool
    """True to enter maintenance mode, false to leave it."""


HostsHostMaintenanceOutput: TypeAlias = Host


class HostsHostMetricsInput(TypedDict):
    """Get the metrics history of a host."""
    host: str
    """Name of the host."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    since: NotRequired[Duration]
    """How far to look back, up to 168h. Defaults to 1h."""


HostsHostMetricsOutput: TypeAlias = MetricsHistory


class HostsHostRemoveInput(TypedDict):
    """Remove a host and revoke its key."""
    host: str
    """Name of the host."""


HostsHostRemoveOutput: TypeAlias = None


class HostsHostUpdateInput(TypedDict):
    """Change the area or labels of a host."""
    host: str
    """Name of the host."""
    area: NotRequired[str]
    """New area."""
    labels: NotRequired[dict[str, str]]
    """Labels to add or change."""
    remove_labels: NotRequired[list[str]]
    """Names of labels to remove."""


HostsHostUpdateOutput: TypeAlias = Host


class HostsInviteCreateInput(TypedDict):
    """Create an enrolment token."""
    addresses: NotRequired[list[str]]
    """Client port addresses (host:port) that agents dial. Defaults to those of up to three nodes."""
    area: NotRequired[str]
    """Area of the hosts that enrol. Defaults to default."""
    labels: NotRequired[dict[str, str]]
    """Labels of the hosts that enrol."""
    ttl: NotRequired[Duration]
    """Lifetime of the token, 1s to 8760h. Defaults to 1h."""
    uses: NotRequired[int]
    """Number of hosts that may enrol with the token, 1 to 5000. Defaults to 1."""


HostsInviteCreateOutput: TypeAlias = Invite


class HostsInviteDeleteInput(TypedDict):
    """Revoke an enrolment token."""
    invite: str
    """ID of the token."""


HostsInviteDeleteOutput: TypeAlias = None


class HostsInviteListInput(TypedDict):
    """List the enrolment tokens that are still valid."""


HostsInviteListOutput: TypeAlias = InviteList


class HostsOutputInput(TypedDict):
    """Get the whole output of a command on one host."""
    command: str
    """ID of the command."""
    host: str
    """Name of the host."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


HostsOutputOutput: TypeAlias = Output


class HostsResultListInput(TypedDict):
    """List the results of a command by host."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    command: str
    """ID of the command."""


HostsResultListOutput: TypeAlias = ResultList


class HostsUplinkAttachInput(TypedDict):
    """Attach this cluster to a parent cluster."""
    name: NotRequired[str]
    """Name of this cluster among the parent's hosts. Defaults to cluster- and the start of its ID."""
    token: str
    """Enrolment token of the parent."""


HostsUplinkAttachOutput: TypeAlias = Uplink


class HostsUplinkDetachInput(TypedDict):
    """Detach this cluster from its parent."""


HostsUplinkDetachOutput: TypeAlias = None


class HostsUplinkGetInput(TypedDict):
    """Get the state of the link to the parent cluster."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


HostsUplinkGetOutput: TypeAlias = Uplink


LogsFindInput = TypedDict("LogsFindInput", {  # noqa: RUF100, UP013
    "service": "NotRequired[str]",
    "host": "NotRequired[str]",
    "level": "NotRequired[Literal['trace', 'debug', 'info', 'warn', 'error', 'fatal']]",
    "q": "NotRequired[str]",
    "trace_id": "NotRequired[str]",
    "limit": "NotRequired[int]",
    "since": "NotRequired[Duration]",
    "from": "NotRequired[str]",
    "to": "NotRequired[str]",
    "after": "NotRequired[str]",
    "wait": "NotRequired[Duration]",
    "attributes": "NotRequired[str]",
})


LogsFindOutput: TypeAlias = LogList


class LogsOtlpInput(TypedDict):
    """Send logs by OTLP."""


LogsOtlpOutput: TypeAlias = dict[str, Any]


class MetricsInput(TypedDict):
    """Get Prometheus metrics."""


MetricsOutput: TypeAlias = str


class MigrationBeginInput(TypedDict):
    """Begin or take over a migration."""
    system: str
    """Kind of source: etcd, consul, rabbitmq or nats."""
    address: str
    """URL of the source, without credentials."""
    source: str
    """Identity of the source, such as its cluster ID."""


MigrationBeginOutput: TypeAlias = Migration


class MigrationDeleteInput(TypedDict):
    """Delete the record of a migration that is open or aborting."""
    system: str
    """Kind of source: etcd, consul, rabbitmq or nats."""
    token: NotRequired[int]
    """Fencing token. Required for a migration that is aborting."""


MigrationDeleteOutput: TypeAlias = None


class MigrationListInput(TypedDict):
    """List the migrations from other systems."""


MigrationListOutput: TypeAlias = Migrations


class MigrationObjectsInput(TypedDict):
    """List the objects that a migration tracks."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    system: str
    """Kind of source: etcd, consul, rabbitmq or nats."""


MigrationObjectsOutput: TypeAlias = MigrationObjects


class MigrationUpdateInput(TypedDict):
    """Change a migration's phase, position or tracked objects."""
    fence: Fence
    """Batch of the migration."""
    objects: NotRequired[list[MigrationObject]]
    """Objects to track, or to stop tracking."""
    phase: NotRequired[str]
    """Next phase. By default the phase stays."""


MigrationUpdateOutput: TypeAlias = None


class MqAmqpGetInput(TypedDict):
    """Get the address of the AMQP listener."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


MqAmqpGetOutput: TypeAlias = AMQPListener


class MqAskInput(TypedDict):
    """Send a request to all consumers of a group and gather the replies."""
    queue: str
    """Name of the queue."""
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    key: NotRequired[str]
    """Routing key of the request message."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    timeout: NotRequired[Duration]
    """Maximum time to wait for replies. Default 5s."""


MqAskOutput: TypeAlias = CallAnswer


class MqBindInput(TypedDict):
    """Bind a queue to a topic."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    amqp: NotRequired[AMQPBinding]
    """In responses: set if the binding matches by the rules of AMQP."""
    destination: NotRequired[str]
    """Topic that receives the messages in place of a queue. Only AMQP clients create such bindings."""
    headers: NotRequired[dict[str, str]]
    """Headers that a message must also have."""
    id: NotRequired[str]
    """In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match."""
    key: NotRequired[str]
    """Pattern that the routing key must match, such as order.* or order.>. Empty matches every key."""
    match: NotRequired[Literal["all", "any"]]
    """Whether a message must match all of the headers or any of them. Default all."""
    queue: str
    """Name of the queue."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    topic: str
    """Name of the topic."""
    updated: NotRequired[str]
    """Time of the last change."""


MqBindOutput: TypeAlias = Binding


class MqBindingListInput(TypedDict):
    """List bindings."""
    topic: NotRequired[str]
    """Filter by topic."""
    queue: NotRequired[str]
    """Filter by queue."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /, or that of the filter."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqBindingListOutput: TypeAlias = BindingList


class MqCallInput(TypedDict):
    """Send a request and wait for the reply."""
    topic: str
    """Name of the topic."""
    answers: NotRequired[int]
    """Number of replies to wait for. If greater than 1, the replies received before the timeout are returned. Default 1."""
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    key: NotRequired[str]
    """Routing key of the request: dot-separated words, such as price.get."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""
    timeout: NotRequired[Duration]
    """Maximum time to wait for replies. Default 5s."""


MqCallOutput: TypeAlias = CallAnswer


class MqCancelInput(TypedDict):
    """Cancel a delayed message."""
    topic: str
    """Name of the topic."""
    id: str
    """ID of the delayed message."""


MqCancelOutput: TypeAlias = Moved


class MqCancelEnqueuedInput(TypedDict):
    """Cancel a delayed message that was published straight to a queue."""
    queue: str
    """Name of the queue."""
    id: str
    """ID of the delayed message."""


MqCancelEnqueuedOutput: TypeAlias = Moved


class MqConsumerListInput(TypedDict):
    """List the consumers of a queue."""
    queue: str
    """Queue name."""
    node: NotRequired[str]
    """List only the consumers that this node serves, and count unacknowledged messages only for each client. Default: the whole cluster."""
    all: NotRequired[bool]
    """List all consumers, in place of up to 1,000."""


MqConsumerListOutput: TypeAlias = ConsumerList


class MqDeadDeleteInput(TypedDict):
    """Delete dead letters."""
    queue: str
    """Name of the queue."""
    all: NotRequired[bool]
    """Delete all dead letters that the group has when the request begins. Excludes ids."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: NotRequired[list[str]]
    """IDs of the dead letters to delete, from 1 to 1,000. Required unless all is set."""


MqDeadDeleteOutput: TypeAlias = Moved


class MqDeadListInput(TypedDict):
    """List or search dead letters."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    q: NotRequired[str]
    """Return only dead letters that contain all of these words in their reason, key, headers or body. NAME=VALUE finds a header."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqDeadListOutput: TypeAlias = MessageList


class MqDefinitionsExportInput(TypedDict):
    """Export a definitions.json of RabbitMQ."""
    vhost: NotRequired[str]
    """Export only the objects and policies of this virtual host."""


MqDefinitionsExportOutput: TypeAlias = DefinitionsFile


class MqDefinitionsImportInput(TypedDict):
    """Import a definitions.json of RabbitMQ."""
    file: str
    """Content of the file, in base64."""
    vhost: NotRequired[str]
    """Import only into this virtual host, whichever one the file names."""


MqDefinitionsImportOutput: TypeAlias = DefinitionsImported


class MqDelayedListInput(TypedDict):
    """List delayed messages."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    topic: NotRequired[str]
    """Filter by topic."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /, or that of the filter."""
    queue: NotRequired[str]
    """Return only the messages that were published straight to this queue."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqDelayedListOutput: TypeAlias = MessageList


class MqEnqueueInput(TypedDict):
    """Publish messages straight to a queue."""
    queue: str
    """Name of the queue."""
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000, without a key."""


MqEnqueueOutput: TypeAlias = Published


class MqFinishInput(TypedDict):
    """Commit or roll back prepared messages."""
    topic: str
    """Name of the topic."""
    outcome: Literal["commit", "rollback"]
    """Outcome of the prepared messages: commit or rollback."""
    ids: list[str]
    """IDs of the prepared messages."""


MqFinishOutput: TypeAlias = Published


class MqGroupDeleteInput(TypedDict):
    """Delete a consumer group."""
    queue: str
    """Name of the queue."""
    group: str
    """Name of the consumer group."""


MqGroupDeleteOutput: TypeAlias = MqDeleted


class MqGroupSetInput(TypedDict):
    """Create, pause or resume a consumer group."""
    queue: str
    """Name of the queue."""
    group: str
    """Name of the consumer group: letters, digits, _ and -."""
    new: NotRequired[bool]
    """Fail if the consumer group already exists."""
    paused: NotRequired[bool]
    """Set to true to pause delivery, or to false to resume it. The consumer group must exist, unless new is set."""


MqGroupSetOutput: TypeAlias = MqGroup


class MqImportCompareInput(TypedDict):
    """Compare RabbitMQ definitions with the stored ones."""
    definitions: NotRequired[list[Definition]]
    """Definitions to compare."""
    usage: NotRequired[bool]
    """Also find out which of the stored objects are in use."""


MqImportCompareOutput: TypeAlias = MqComparison


class MqImportDefinitionsInput(TypedDict):
    """Import or remove RabbitMQ definitions."""
    definitions: list[Definition]
    """Definitions to import or remove."""
    fence: Fence
    """The migration and the number of this batch."""
    remove: NotRequired[bool]
    """Delete the objects, except those in use and exchanges with bindings."""


MqImportDefinitionsOutput: TypeAlias = None


class MqImportMessagesInput(TypedDict):
    """Import AMQP messages into one queue."""
    fence: Fence
    """The migration and the number of this batch."""
    messages: list[AMQPMessage]
    """Messages in their order, up to mq.max_publish_bytes in total."""
    queue: str
    """Name of an imported queue."""


MqImportMessagesOutput: TypeAlias = None


class MqJetstreamGetInput(TypedDict):
    """Get the limits for migrating streams."""


MqJetstreamGetOutput: TypeAlias = JetStream


class MqJetstreamSyncInput(TypedDict):
    """Sync a node's streams to disk."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


MqJetstreamSyncOutput: TypeAlias = SyncedStreams


class MqLogPurgeInput(TypedDict):
    """Purge an event log."""
    topic: str
    """Name of a topic of kind log."""


MqLogPurgeOutput: TypeAlias = Moved


MqLogReadInput = TypedDict("MqLogReadInput", {  # noqa: RUF100, UP013
    "topic": "str",
    "from": "NotRequired[int]",
    "since": "NotRequired[str]",
    "key": "NotRequired[str]",
    "max": "NotRequired[int]",
    "wait": "NotRequired[Duration]",
})


MqLogReadOutput: TypeAlias = LogPage


class MqMqttDisconnectInput(TypedDict):
    """Disconnect an MQTT client."""
    client_id: str
    """Client ID."""


MqMqttDisconnectOutput: TypeAlias = MQTTRemoved


class MqMqttGetInput(TypedDict):
    """Get the totals of MQTT."""


MqMqttGetOutput: TypeAlias = MQTT


class MqMqttImportSkipInput(TypedDict):
    """Skip an unreadable stream in the import of MQTT's state."""
    stream: Literal["$MQTT_sess", "$MQTT_owners", "$MQTT_rmsgs", "$MQTT_msgs", "$MQTT_qos2in", "$MQTT_out"]
    """Name of the stream."""


MqMqttImportSkipOutput: TypeAlias = MQTTImport


class MqMqttRetainedDeleteInput(TypedDict):
    """Delete retained MQTT messages."""
    topic: NotRequired[str]
    """MQTT topic, without wildcards. Required unless filter is set."""
    filter: NotRequired[str]
    """Topic filter, such as sensors/#, in place of topic."""


MqMqttRetainedDeleteOutput: TypeAlias = MQTTRemoved


class MqMqttRetainedListInput(TypedDict):
    """List retained MQTT messages."""
    filter: NotRequired[str]
    """Topic filter, such as sensors/+/status. By default, all topics are listed."""
    search: NotRequired[str]
    """Text that the topic contains, in any case."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""


MqMqttRetainedListOutput: TypeAlias = MQTTRetainedList


class MqMqttSessionDeleteInput(TypedDict):
    """Delete an MQTT session."""
    client_id: str
    """Client ID."""


MqMqttSessionDeleteOutput: TypeAlias = MQTTRemoved


class MqMqttSessionListInput(TypedDict):
    """List MQTT sessions."""
    client_id: NotRequired[str]
    """List only the session with this client ID."""
    search: NotRequired[str]
    """Text that the client ID, owner or address contains, in any case."""
    state: NotRequired[Literal["connected", "offline", "dropping"]]
    """List only connected or offline sessions, or those that have dropped messages."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""


MqMqttSessionListOutput: TypeAlias = MQTTSessionList


class MqMqttSubscriptionDeleteInput(TypedDict):
    """Delete an MQTT subscription."""
    client_id: str
    """Client ID."""
    filter: str
    """Topic filter, exactly as it is listed."""


MqMqttSubscriptionDeleteOutput: TypeAlias = MQTTRemoved


class MqMqttSubscriptionListInput(TypedDict):
    """List MQTT subscriptions."""
    client_id: NotRequired[str]
    """List only the subscriptions of this client ID."""
    search: NotRequired[str]
    """Text that the filter or the client ID contains, in any case."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""


MqMqttSubscriptionListOutput: TypeAlias = MQTTSubscriptionList


class MqNatsGetInput(TypedDict):
    """Get the status and connections of the NATS listener."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


MqNatsGetOutput: TypeAlias = NATS


class MqNextInput(TypedDict):
    """Receive one message as the response body."""
    queue: str
    """Queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    wait: NotRequired[str]
    """Maximum time to wait for a message, such as 30s. Default 0s (do not wait)."""
    ack_wait: NotRequired[str]
    """Time within which the message must be acknowledged. Defaults to the queue's ack_wait."""
    member: NotRequired[str]
    """Name of the consumer."""


MqNextOutput: TypeAlias = bytes


class MqPeekInput(TypedDict):
    """Browse the messages of a queue."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    q: NotRequired[str]
    """Return only messages that contain all of these words in their IDs, key, headers, body or last error. NAME=VALUE finds a header."""
    held: NotRequired[bool]
    """If true, return only running and retrying messages; if false, only the others."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    state: NotRequired[Literal["ready", "running", "retrying", "blocked", "delayed", "dead", "all"]]
    """Return only messages in this state, or those of all states. By default, delayed messages and dead letters are left out, unless id is set."""
    id: NotRequired[str]
    """Return only the message with this ID, such as 1234-0. To find a deduplication ID, use q."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqPeekOutput: TypeAlias = MessageList


class MqPolicyDeleteInput(TypedDict):
    """Delete a policy."""
    vhost: NotRequired[str]
    """Virtual host of the policy. Default: /."""
    name: str
    """Name of the policy."""
    operator: NotRequired[bool]
    """Whether it is an operator policy, which caps the limits of queues and of other policies."""
    if_revision: NotRequired[int]
    """Delete the policy only if it is at this revision."""


MqPolicyDeleteOutput: TypeAlias = MqDeleted


class MqPolicyListInput(TypedDict):
    """List policies and operator policies."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /."""


MqPolicyListOutput: TypeAlias = PolicyList


class MqPolicySetInput(TypedDict):
    """Create or replace a policy."""
    vhost: NotRequired[str]
    """Virtual host of the policy. Default: /."""
    name: str
    """Name of the policy."""
    operator: NotRequired[bool]
    """Whether it is an operator policy, which caps the limits of queues and of other policies."""
    if_revision: NotRequired[int]
    """Replace the policy only if it is at this revision. 0 requires that it does not exist."""
    apply_to: NotRequired[Literal["all", "queues", "classic_queues", "quorum_queues", "exchanges"]]
    """Kind of objects. Default: all."""
    definition: Any
    """An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h."""
    pattern: str
    """Regular expression, which may match any part of a name."""
    priority: NotRequired[int]
    """Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0."""


MqPolicySetOutput: TypeAlias = Policy


class MqPrepareInput(TypedDict):
    """Prepare messages."""
    topic: str
    """Name of the topic."""
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000."""
    producer: NotRequired[str]
    """Producer group of the caller."""


MqPrepareOutput: TypeAlias = Published


class MqPreparedListInput(TypedDict):
    """List prepared messages."""
    topic: str
    """Name of the topic."""
    producer: NotRequired[str]
    """Filter by producer group."""
    asked: NotRequired[bool]
    """Return only messages whose outcome the producer group has been asked for."""
    page_token: NotRequired[str]
    """The next_page_token of the previous page. A page has at most 1,000 messages or 4 MiB."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


MqPreparedListOutput: TypeAlias = MessageList


class MqPublishInput(TypedDict):
    """Publish messages."""
    topic: str
    """Name of the topic."""
    at: NotRequired[str]
    """Deliver the messages at this time. A past one means now."""
    delay: NotRequired[Duration]
    """Deliver the messages after this delay. A negative one means now."""
    messages: list[NewMessage]
    """Messages to publish, from 1 to 1,000."""
    producer: NotRequired[str]
    """Producer group of the caller."""


MqPublishOutput: TypeAlias = Published


class MqPurgeInput(TypedDict):
    """Purge a consumer group."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""


MqPurgeOutput: TypeAlias = Moved


class MqQueueConfigureInput(TypedDict):
    """Set the keys of a policy on one queue."""
    queue: str
    """Name of the queue."""
    if_revision: NotRequired[int]
    """Update the queue only if it is at this revision."""
    settings: Any
    """An object with the keys of a policy, whose times are milliseconds or durations such as 1h. An empty one removes all settings."""


MqQueueConfigureOutput: TypeAlias = Queue


class MqQueueDeleteInput(TypedDict):
    """Delete a queue."""
    queue: str
    """Name of the queue."""
    if_revision: NotRequired[int]
    """Delete the queue only if it is at this revision."""


MqQueueDeleteOutput: TypeAlias = MqDeleted


class MqQueueGetInput(TypedDict):
    """Get a queue and its consumer groups."""
    queue: str
    """Name of the queue."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    activity: NotRequired[bool]
    """Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqQueueGetOutput: TypeAlias = Queue


class MqQueueListInput(TypedDict):
    """List queues."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    prefix: NotRequired[str]
    """Return only names with this prefix."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    activity: NotRequired[bool]
    """Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqQueueListOutput: TypeAlias = QueueList


class MqQueuePauseInput(TypedDict):
    """Pause a queue."""
    queue: str
    """Name of the queue."""


MqQueuePauseOutput: TypeAlias = Queue


class MqQueueResumeInput(TypedDict):
    """Resume a queue."""
    queue: str
    """Name of the queue."""


MqQueueResumeOutput: TypeAlias = Queue


class MqQueueSetInput(TypedDict):
    """Create or update a queue."""
    queue: str
    """Name of the queue: up to 255 bytes of UTF-8. JetStream clients need up to 128 letters, digits, _ and -."""
    if_revision: NotRequired[int]
    """Update the queue only if it is at this revision. 0 requires that the queue does not exist."""
    ack_wait: NotRequired[Duration]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    back_off: NotRequired[Sequence[Duration]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[Duration]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    ttl: NotRequired[Duration]
    """Time after which an undelivered message expires. By default messages do not expire."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


MqQueueSetOutput: TypeAlias = Queue


class MqRatesGetInput(TypedDict):
    """Get the message rates of a consumer group."""
    queue: str
    """Queue name."""
    group: NotRequired[str]
    """Consumer group. Empty for the default group."""


MqRatesGetOutput: TypeAlias = Rates


class MqRedriveInput(TypedDict):
    """Redrive dead letters."""
    queue: str
    """Name of the queue."""
    all: NotRequired[bool]
    """Redeliver all dead letters that the group has when the request begins. True excludes ids, and false requires them."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: NotRequired[list[str]]
    """IDs of the dead letters to redeliver, from 1 to 1,000. A request with neither this field nor all selects all."""
    message: NotRequired[NewMessage]
    """Replacement message. Requires exactly one ID."""
    rate: NotRequired[float]
    """Maximum messages per second. 0 means no limit."""


MqRedriveOutput: TypeAlias = Moved


class MqRejectInput(TypedDict):
    """Make messages dead letters."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: list[str]
    """IDs of the messages, from 1 to 1,000."""
    reason: NotRequired[str]
    """Reason to record in the dead letters."""


MqRejectOutput: TypeAlias = SettledByID


class MqReplyInput(TypedDict):
    """Reply to a request."""
    data: NotRequired[str]
    """Message body in base64, if it is not valid UTF-8."""
    headers: NotRequired[dict[str, str | list[str]]]
    """Message headers. Each value is a string or a list of strings."""
    reply_to: str
    """The reply_to of the request message."""
    text: NotRequired[str]
    """Message body, if it is valid UTF-8."""


MqReplyOutput: TypeAlias = None


class MqRestoreBindingInput(TypedDict):
    """Create an AMQP binding from a backup."""
    arguments: NotRequired[str]
    """Field table of the arguments, in base64."""
    key: NotRequired[str]
    """Binding key, in base64."""
    queue: str
    """Name of the queue."""
    topic: str
    """Name of the topic."""


MqRestoreBindingOutput: TypeAlias = None


MqRestoreMessagesInput = TypedDict("MqRestoreMessagesInput", {  # noqa: RUF100, UP013
    "created": "NotRequired[int]",
    "dropped": "NotRequired[int]",
    "dry_run": "NotRequired[bool]",
    "group": "NotRequired[str]",
    "list": "Literal['queued', 'delayed', 'dead']",
    "messages": "list[BackupMessage]",
    "offset": "NotRequired[int]",
    "queue": "str",
    "source": "NotRequired[int]",
})


MqRestoreMessagesOutput: TypeAlias = RestoredMessages


class MqRestoreQueueInput(TypedDict):
    """Create a queue from a backup."""
    ack_wait: NotRequired[Duration]
    """Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."""
    amqp: NotRequired[AMQPDeclaration]
    """Set if an AMQP client declared the queue."""
    back_off: NotRequired[Sequence[Duration]]
    """Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."""
    dead_letters: NotRequired[Literal["keep", "drop"]]
    """Whether dead letters are kept or dropped. Default keep."""
    dead_max_bytes: NotRequired[int]
    """Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."""
    dead_max_messages: NotRequired[int]
    """Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."""
    dead_retention: NotRequired[Duration]
    """Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    groups: NotRequired[dict[str, bool]]
    """Whether each consumer group is paused, by its name."""
    max_bytes: NotRequired[int]
    """Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."""
    max_deliveries: NotRequired[int]
    """Number of deliveries after which a message becomes a dead letter. Default 16."""
    max_messages: NotRequired[int]
    """Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."""
    max_unacked: NotRequired[int]
    """Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."""
    paused: NotRequired[bool]
    """Whether the queue is paused."""
    queue: str
    """Name of the queue."""
    rate: NotRequired[int]
    """Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."""
    ttl: NotRequired[Duration]
    """Time after which an undelivered message expires. By default messages do not expire."""
    when_full: NotRequired[Literal["refuse", "drop_oldest"]]
    """Overflow behaviour when a publish would exceed a limit. Default refuse."""


MqRestoreQueueOutput: TypeAlias = None


class MqRetryInput(TypedDict):
    """Deliver messages now."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    ids: list[str]
    """IDs of the messages, from 1 to 1,000."""


MqRetryOutput: TypeAlias = SettledByID


class MqSeekInput(TypedDict):
    """Rewind or advance a consumer group."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    id: NotRequired[str]
    """Start at the message with this ID."""
    skip: NotRequired[bool]
    """Also delete the topic's earlier messages that the group has not consumed. Requires id or time."""
    time: NotRequired[str]
    """Start at the first message published at or after this time. If id and time are omitted, the replay starts at the oldest message."""
    topic: str
    """Topic whose messages to replay."""


MqSeekOutput: TypeAlias = Moved


class MqSendInput(TypedDict):
    """Publish the request body as a message."""
    topic: str
    """Topic."""
    key: NotRequired[str]
    """Routing key that bindings are matched against. For a CloudEvent, it defaults to the event type."""
    id: NotRequired[str]
    """Deduplication ID: a message with the same ID within the topic's dedupe_window is ignored. For a CloudEvent, it defaults to the event's source and id. For a batch, it identifies the request, so that every event is stored once."""
    priority: NotRequired[str]
    """Priority from 0 to 9, or to 255 for an AMQP exchange. Higher priorities are delivered first."""
    ttl: NotRequired[str]
    """Time to live of the message, such as 1h."""
    reply_to: NotRequired[str]
    """Subject to send the reply to."""
    producer: NotRequired[str]
    """Producer group of the caller."""
    delay: NotRequired[str]
    """Deliver the message after this delay, such as 10m."""
    at: NotRequired[str]
    """Deliver the message at this time (RFC 3339)."""
    body: NotRequired[bytes]
    """The request body."""


MqSendOutput: TypeAlias = Published


class MqSettleInput(TypedDict):
    """Acknowledge, retry or reject messages."""
    queue: str
    """Queue from which the messages were received."""
    action: Literal["ack", "retry", "return", "extend", "reject", "release"]
    """Action to apply: ack, retry, return, extend, reject or release."""
    delay: NotRequired[Duration]
    """For retry: the delay before redelivery; immediate if omitted, and the queue's back_off or ack_wait if negative. For extend: the time needed; defaults to the queue's back_off or ack_wait."""
    late: NotRequired[bool]
    """For ack: the handlers have completed their work, so a receipt also counts if the message was delivered again or has used up its deliveries. It does not count after a redrive or a seek, on an exactly_once topic, or while another delivery is running and the message has an ordering key or its queue has max_unacked."""
    reason: NotRequired[str]
    """Reason to record in the message's delivery history."""
    receipts: list[str]
    """Receipts of the messages, from 1 to 1,000."""
    stack: NotRequired[str]
    """For retry and reject: the innermost frames of the handler's exception or panic. Each line is one frame, as function (file:line), and the innermost is first."""
    unstarted: NotRequired[list[str]]
    """With late: receipts of later deliveries of the same messages, which the consumer has and will not start before the response. They do not count as running."""


MqSettleOutput: TypeAlias = Settled


class MqSubscribeInput(TypedDict):
    """Subscribe to a queue."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    prefetch: NotRequired[int]
    """Maximum unacknowledged messages for this consumer. Default 32."""
    ack_wait: NotRequired[Duration]
    """Time within which each message must be acknowledged. Defaults to the queue's ack_wait."""
    member: NotRequired[str]
    """Name of the consumer."""
    auto_ack: NotRequired[bool]
    """Acknowledge messages automatically when they are sent. Otherwise the consumer must acknowledge them by receipt."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


MqSubscribeOutput: TypeAlias = Taken


class MqTakeInput(TypedDict):
    """Receive messages."""
    queue: str
    """Name of the queue."""
    wait: NotRequired[Duration]
    """Maximum time to wait for the first message. Default 0s (do not wait)."""
    ack_wait: NotRequired[Duration]
    """Time within which each message must be acknowledged. Defaults to the queue's ack_wait."""
    consumer_id: NotRequired[str]
    """Unique ID of the consumer's process. With it, a timeout counts as a crash, for which only the message that caused it becomes a dead letter. Set it only if the consumer settles every message. The consumer then gets the same timeout as an SDK; see the queue's ack_wait."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    lost_takes: NotRequired[int]
    """Number of requests directly before take_id that have failed. Messages that they received return to the queue at once, and the delivery is not counted."""
    max: NotRequired[int]
    """Maximum number of messages. Default 1."""
    member: NotRequired[str]
    """Name of the consumer, shown with its unacknowledged messages."""
    return_only: NotRequired[bool]
    """Return the messages of lost_takes, and receive none. It is for a consumer that stops."""
    take_id: NotRequired[int]
    """Number of this request, for lost_takes. Start each consumer at a random number, and add 1 for every request, also for a retry. Requires consumer_id."""


MqTakeOutput: TypeAlias = Taken


class MqTopicDeleteInput(TypedDict):
    """Delete a topic."""
    topic: str
    """Name of the topic."""
    if_revision: NotRequired[int]
    """Delete the topic only if it is at this revision."""


MqTopicDeleteOutput: TypeAlias = MqDeleted


class MqTopicGetInput(TypedDict):
    """Get a topic."""
    topic: str
    """Name of the topic."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqTopicGetOutput: TypeAlias = Topic


class MqTopicListInput(TypedDict):
    """List topics."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    prefix: NotRequired[str]
    """Return only names with this prefix."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqTopicListOutput: TypeAlias = TopicList


class MqTopicSetInput(TypedDict):
    """Create or update a topic."""
    topic: str
    """Name of the topic: up to 255 bytes of UTF-8. NATS, MQTT, at_most_once and event logs need up to 128 letters, digits, _ and -."""
    if_revision: NotRequired[int]
    """Update the topic only if it is at this revision. 0 requires that the topic does not exist."""
    alternate: NotRequired[str]
    """Topic that receives the messages that match no binding."""
    dedupe_window: NotRequired[Duration]
    """Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    keep_age: NotRequired[Duration]
    """Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits."""
    keep_bytes: NotRequired[int]
    """Maximum bytes retained for replay. Default 0 (no limit)."""
    keep_messages: NotRequired[int]
    """Maximum number of messages retained for replay. Default 0 (no limit)."""
    kind: NotRequired[Literal["queue", "log"]]
    """Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue."""
    level: NotRequired[Literal["at_least_once", "at_most_once", "exactly_once"]]
    """Delivery guarantee. Default at_least_once."""
    max_message_bytes: NotRequired[int]
    """Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it."""
    order_by: NotRequired[str]
    """Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none."""
    producers: NotRequired[list[str]]
    """Producer groups allowed to publish. Empty allows all."""


MqTopicSetOutput: TypeAlias = Topic


class MqUnbindInput(TypedDict):
    """Delete a binding."""
    topic: NotRequired[str]
    """Name of the topic."""
    queue: NotRequired[str]
    """Name of the queue."""
    key: NotRequired[str]
    """Pattern that the routing key must match, such as order.* or order.>. Empty matches every key."""
    match: NotRequired[Literal["all", "any"]]
    """Whether a message must match all of the headers or any of them. Default all."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    id: NotRequired[str]
    """In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match."""
    destination: NotRequired[str]
    """Topic that receives the messages in place of a queue. Only AMQP clients create such bindings."""


MqUnbindOutput: TypeAlias = MqDeleted


class MqVhostDeleteInput(TypedDict):
    """Delete a virtual host."""
    vhost: str
    """Name of the virtual host."""
    if_revision: NotRequired[int]
    """Delete the virtual host only if it is at this revision."""


MqVhostDeleteOutput: TypeAlias = MqDeleted


class MqVhostGetInput(TypedDict):
    """Get a virtual host."""
    vhost: str
    """Name of the virtual host."""


MqVhostGetOutput: TypeAlias = VirtualHost


class MqVhostListInput(TypedDict):
    """List virtual hosts."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    usage: NotRequired[bool]
    """Also return the bytes, queues and connections of each virtual host."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


MqVhostListOutput: TypeAlias = VirtualHostList


class MqVhostSetInput(TypedDict):
    """Create or update a virtual host."""
    vhost: str
    """Name of the virtual host."""
    if_revision: NotRequired[int]
    """Update the virtual host only if it is at this revision."""
    default_queue_type: NotRequired[Literal["classic", "quorum"]]
    """Type of the durable AMQP queues that are declared without x-queue-type. Default: classic."""
    description: NotRequired[str]
    """Description for people."""
    max_bytes: NotRequired[int]
    """Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_connections: NotRequired[int]
    """Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    max_queues: NotRequired[int]
    """Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."""
    tags: NotRequired[list[str]]
    """Labels for people."""


MqVhostSetOutput: TypeAlias = VirtualHost


class MqWebhookDeleteInput(TypedDict):
    """Delete a webhook."""
    queue: str
    """Name of the queue."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""


MqWebhookDeleteOutput: TypeAlias = MqDeleted


class MqWebhookListInput(TypedDict):
    """List webhooks."""
    queue: NotRequired[str]
    """Filter by queue."""
    vhost: NotRequired[str]
    """Virtual host to list. Default: /, or that of the filter."""


MqWebhookListOutput: TypeAlias = WebhookList


class MqWebhookSetInput(TypedDict):
    """Create or update a webhook."""
    queue: str
    """Name of the queue."""
    new: NotRequired[bool]
    """Fail if the consumer group already has a webhook."""
    if_revision: NotRequired[int]
    """Apply only if the webhook is at this revision. 0 requires that there is none."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    blocked: NotRequired[str]
    """In responses: why its messages wait, if its owner is gone or lacks a permission."""
    disabled: NotRequired[bool]
    """Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it."""
    error: NotRequired[str]
    """In responses: the reason why the endpoint receives no messages or fails all of them."""
    format: NotRequired[Literal["raw", "cloudevents"]]
    """Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw."""
    group: NotRequired[str]
    """Consumer group. Omit it for the queue's default group."""
    headers: NotRequired[dict[str, str]]
    """Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged."""
    origin: NotRequired[str]
    """DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    parallel: NotRequired[int]
    """Maximum concurrent requests, from 1 to 100. Default 4."""
    paused_until: NotRequired[str]
    """In responses: the end of a pause that the endpoint requested with Retry-After."""
    previous_secret: NotRequired[str]
    """Second signing key for key rotation: requests carry both signatures. It is never returned."""
    queue_paused: NotRequired[bool]
    """In responses: whether its messages wait because its queue or its consumer group is paused."""
    rate: NotRequired[int]
    """Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit)."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned."""
    signed: NotRequired[bool]
    """Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged."""
    timeout: NotRequired[Duration]
    """Request timeout, from 100ms to 10m. Default 10s."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: str
    """URL that receives each message as a POST request. A 2xx response acknowledges the message."""


MqWebhookSetOutput: TypeAlias = Webhook


class NamingClientDeregisterInput(TypedDict):
    """Deregister all instances of a client."""
    client: str
    """Client ID of the process."""


NamingClientDeregisterOutput: TypeAlias = Deregistered


class NamingDeregisterInput(TypedDict):
    """Deregister an instance."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    id: str
    """Instance ID."""
    client: NotRequired[str]
    """Client ID that the registration returned. If set, the instance stays once another client has registered it."""


NamingDeregisterOutput: TypeAlias = Deregistered


class NamingEditInput(TypedDict):
    """Set an operator override for an instance."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    id: str
    """Instance ID, or address:port if the ID changes at every start."""
    new: NotRequired[bool]
    """Fail if the instance already has an override."""
    if_revision: NotRequired[int]
    """Apply only if the override is at this revision. 0 requires that there is none."""
    drain: NotRequired[bool]
    """Drain the instance: it gets no new requests and finishes those in progress."""
    metadata: NotRequired[dict[str, str]]
    """Metadata keys to set; an empty value removes the key."""
    offline: NotRequired[bool]
    """Take the instance offline, so that it gets no requests."""
    priority: NotRequired[int]
    """Failover priority: requests go only to the lowest number that has healthy instances. Default: 0."""
    reason: NotRequired[str]
    """Reason for the override, shown to other operators."""
    weight: NotRequired[float]
    """Weight that replaces the registered weight."""


NamingEditOutput: TypeAlias = Edit


class NamingHeartbeatInput(TypedDict):
    """Send a heartbeat for a client's instances."""
    client: str
    """Client ID of the process."""
    tokens: NotRequired[list[str]]
    """Tokens of the client's registrations. If the node is missing one of them, it returns register_again."""


NamingHeartbeatOutput: TypeAlias = HeartbeatAnswer


class NamingHistoryInput(TypedDict):
    """Get the status history of a service's instances."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    id: NotRequired[str]
    """Return only the changes of this instance."""


NamingHistoryOutput: TypeAlias = NamingHistory


class NamingListInput(TypedDict):
    """List services."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Return only services with instances in this area. Default: all areas."""
    prefix: NotRequired[str]
    """Return only services whose names start with this prefix."""
    search: NotRequired[str]
    """Return only services whose names contain this text."""
    tag: NotRequired[str]
    """Return only services that have instances with this tag."""
    index: NotRequired[int]
    """Index of the list that the caller already has. 0 returns immediately."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


NamingListOutput: TypeAlias = ServiceList


class NamingQueryInput(TypedDict):
    """Find the instances of a service."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default."""
    exact: NotRequired[bool]
    """Search only the given area, not its ancestors."""
    healthy: NotRequired[bool]
    """Return only instances whose status is passing or warning."""
    tag: NotRequired[list[str]]
    """Return only instances with all of these tags."""
    any_tag: NotRequired[list[str]]
    """Return only instances with at least one of these tags."""
    no_tag: NotRequired[list[str]]
    """Return only instances with none of these tags."""
    versions: NotRequired[str]
    """Return only instances in this version range, such as >=1.2,<2."""
    zone: NotRequired[str]
    """Preferred zone, whose instances are listed first. See also zone_only."""
    zone_only: NotRequired[bool]
    """Omit other zones while the preferred zone has healthy instances."""
    where: NotRequired[str]
    """Filter expression over metadata and instance fields, such as: metadata.shard == \"7\" && weight > 0.5."""
    disabled: NotRequired[bool]
    """Include disabled and draining instances, which get no requests."""
    subscriber: NotRequired[str]
    """Name of the calling application, shown in the service's list of subscribers."""
    index: NotRequired[int]
    """Index of the result that the caller already has. 0 returns immediately."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


NamingQueryOutput: TypeAlias = Instances


class NamingQueryManyInput(TypedDict):
    """Find the instances of several services."""
    any_tag: NotRequired[list[str]]
    """Return only instances with at least one of these tags."""
    area: NotRequired[str]
    """Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default."""
    disabled: NotRequired[bool]
    """Include disabled and draining instances, which get no requests."""
    exact: NotRequired[bool]
    """Search only the given area, not its ancestors."""
    healthy: NotRequired[bool]
    """Return only instances whose status is passing or warning."""
    no_tag: NotRequired[list[str]]
    """Return only instances with none of these tags."""
    services: list[str]
    """Services to look up, 1 to 1,000."""
    tag: NotRequired[list[str]]
    """Return only instances with all of these tags."""
    versions: NotRequired[str]
    """Return only instances in this version range, such as >=1.2,<2."""
    where: NotRequired[str]
    """Filter expression over metadata and instance fields, such as: metadata.shard == \"7\" && weight > 0.5."""
    zone: NotRequired[str]
    """Preferred zone, whose instances are listed first. See also zone_only."""
    zone_only: NotRequired[bool]
    """Omit other zones while the preferred zone has healthy instances."""


NamingQueryManyOutput: TypeAlias = Many


class NamingRegisterInput(TypedDict):
    """Register instances."""
    client: NotRequired[str]
    """Client ID of the process, whose heartbeats keep all its instances alive. Default: one client per instance, derived from its area, service and ID."""
    forever: NotRequired[bool]
    """Require no heartbeats: the instances stay until they are deregistered or a health check removes them."""
    instances: list[Registration]
    """Instances to register, 1 to 1,000."""
    new: NotRequired[bool]
    """Fail if one of the instances already exists. Only for persistent instances."""
    remove_after: NotRequired[Duration]
    """Time without a heartbeat after which the client's instances are removed. Default: 30s."""
    tokens: NotRequired[list[str]]
    """Tokens of the client's earlier registrations of these instances, in the same order. If set, an instance stays with a client that has registered it since."""
    unhealthy_after: NotRequired[Duration]
    """Time without a heartbeat after which the client's instances become critical. Default: 15s."""


NamingRegisterOutput: TypeAlias = Registered


class NamingReportInput(TypedDict):
    """Report the result of a health check."""
    service: str
    """Service name."""
    id: str
    """Instance ID."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    check: NotRequired[str]
    """Check name. Default: ttl."""
    client: NotRequired[str]
    """Client ID that the registration returned. If set, the report is rejected once another client has registered the instance."""
    output: NotRequired[str]
    """Output of the check. The first 8 KiB are kept."""
    status: Literal["passing", "warning", "critical"]
    """Result of the check."""


NamingReportOutput: TypeAlias = None


class NamingServiceDeleteInput(TypedDict):
    """Delete a service definition."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""


NamingServiceDeleteOutput: TypeAlias = None


class NamingServiceSetInput(TypedDict):
    """Define a service."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    new: NotRequired[bool]
    """Fail if the service already has a definition."""
    if_revision: NotRequired[int]
    """Apply only if the definition is at this revision. 0 requires that there is none."""
    balance: NotRequired[Literal["weighted", "round_robin", "least_busy", "hash"]]
    """Load-balancing hint for clients. Default: weighted."""
    check: NotRequired[Check]
    """Default health check for instances that register without one."""
    description: NotRequired[str]
    """Description of the service, up to 256 bytes."""
    owner: NotRequired[str]
    """Person or team that owns the service."""
    protect: NotRequired[float]
    """Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."""


NamingServiceSetOutput: TypeAlias = Defined


class NamingSubscribersInput(TypedDict):
    """List the subscribers of services."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    service: NotRequired[str]
    """Return only subscribers of this service."""
    subscriber: NotRequired[str]
    """Return only the subscriber with this name."""


NamingSubscribersOutput: TypeAlias = Subscribers


class NamingTargetsInput(TypedDict):
    """List instances as Prometheus targets."""
    service: NotRequired[list[str]]
    """Service name; may be repeated. Default: all services."""
    area: NotRequired[str]
    """Area to search. Default: the area named default, or all areas if service is not set."""
    tag: NotRequired[list[str]]
    """Return only instances with all of these tags."""
    port: NotRequired[str]
    """Name of the port to scrape. Default: the port named metrics if the instance has one, otherwise its main port."""


NamingTargetsOutput: TypeAlias = list[TargetGroup]


class NamingUneditInput(TypedDict):
    """Remove the operator override of an instance."""
    service: str
    """Service name."""
    area: NotRequired[str]
    """Area of the service. Default: the area named default."""
    id: str
    """Instance ID or address:port for which the override was set."""
    if_revision: NotRequired[int]
    """Apply only if the override is at this revision."""


NamingUneditOutput: TypeAlias = None


class NumgenCreateInput(TypedDict):
    """Create a generator."""
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    kind: NotRequired[str]
    """Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind."""
    name: NotRequired[str]
    """Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them."""
    options: NotRequired[Options]
    """Options for the chosen kind."""


NumgenCreateOutput: TypeAlias = Made


class NumgenCreatePutInput(TypedDict):
    """Create a generator."""
    name: str
    """Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them."""
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    kind: NotRequired[str]
    """Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind."""
    options: NotRequired[Options]
    """Options for the chosen kind."""


NumgenCreatePutOutput: TypeAlias = Made


class NumgenDecodeInput(TypedDict):
    """Decode an ID."""
    id: str
    """The ID to decode."""
    kind: NotRequired[str]
    """Kind of the ID, if no generator is named."""
    name: NotRequired[str]
    """Name of the generator that produced the ID."""
    options: NotRequired[Options]
    """Options for the kind, if no generator is named."""


NumgenDecodeOutput: TypeAlias = Decoded


class NumgenDecodeGetInput(TypedDict):
    """Decode an ID."""
    name: str
    """Name of the generator that produced the ID."""
    kind: NotRequired[str]
    """Kind of the ID, if no generator is named."""
    id: str
    """The ID to decode."""


NumgenDecodeGetOutput: TypeAlias = Decoded


class NumgenDecodePostInput(TypedDict):
    """Decode an ID."""
    name: str
    """Name of the generator that produced the ID."""
    id: str
    """The ID to decode."""
    kind: NotRequired[str]
    """Kind of the ID, if no generator is named."""
    options: NotRequired[Options]
    """Options for the kind, if no generator is named."""


NumgenDecodePostOutput: TypeAlias = Decoded


class NumgenDeleteInput(TypedDict):
    """Delete a generator."""
    name: str
    """Generator name."""


NumgenDeleteOutput: TypeAlias = None


class NumgenGetInput(TypedDict):
    """Get a generator."""
    name: str
    """Generator name."""
    stale: NotRequired[bool]
    """Serve the request from this node's local state (stale read)."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


NumgenGetOutput: TypeAlias = Generator


class NumgenIdsInput(TypedDict):
    """Generate IDs."""
    name: str
    """Generator."""
    count: NotRequired[int]
    """Number of IDs, from 1 to numgen.max_batch = 10000. Default 1."""


NumgenIdsOutput: TypeAlias = IdList


class NumgenIdsGetInput(TypedDict):
    """Generate IDs."""
    name: str
    """Generator."""
    n: int
    """Number of IDs, from 1 to numgen.max_batch = 10000."""


NumgenIdsGetOutput: TypeAlias = str


class NumgenListInput(TypedDict):
    """List generators."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    prefix: NotRequired[str]
    """Return only generators whose names start with this prefix."""
    stale: NotRequired[bool]
    """Serve the request from this node's local state (stale read)."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


NumgenListOutput: TypeAlias = GeneratorList


class NumgenSetInput(TypedDict):
    """Set a generator's next number."""
    name: str
    """Generator name."""
    allow_lower: NotRequired[bool]
    """Let a sequence go back, although it can then issue numbers a second time. A segment never goes back."""
    next: str
    """The next number, 1 or more. With reset, it applies to the current period."""


NumgenSetOutput: TypeAlias = SetResponse


class NumgenUpdateInput(TypedDict):
    """Update a generator."""
    name: str
    after_restore: NotRequired[str]
    """For segment and sequence, also in a format: jump or wait, for later restores. It does not end a wait that has begun."""
    description: NotRequired[str]
    """Description of the generator, up to 256 bytes."""
    max_step: NotRequired[int]
    """For segment: maximum count of numbers per lease."""
    min_step: NotRequired[int]
    """For segment: minimum count of numbers per lease."""


NumgenUpdateOutput: TypeAlias = Generator


class NumgenWorkersInput(TypedDict):
    """List worker numbers."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    stale: NotRequired[bool]
    """Serve the request from this node's local state (stale read)."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


NumgenWorkersOutput: TypeAlias = WorkerList


class OpenapiInput(TypedDict):
    """Get the OpenAPI document."""


OpenapiOutput: TypeAlias = dict[str, Any]


class PackagesDeleteInput(TypedDict):
    """Delete a package that no release uses."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""


PackagesDeleteOutput: TypeAlias = None


class PackagesDownloadInput(TypedDict):
    """Download a package."""
    name: str
    """Name of the app."""
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    offset: NotRequired[int]
    """Number of bytes to skip, to resume a download."""
    verify: NotRequired[bool]
    """Makes the node check its copy first, and replace it if it is damaged. Default: true."""


PackagesDownloadOutput: TypeAlias = bytes


class PackagesGetInput(TypedDict):
    """Get the size and origin of a package."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""


PackagesGetOutput: TypeAlias = StoredPackage


class PackagesListInput(TypedDict):
    """List the packages of an app."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    name: str
    """Name of the app, which is also its name in discovery."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""


PackagesListOutput: TypeAlias = PackageList


class PackagesUploadInput(TypedDict):
    """Upload a package, or a part of it."""
    name: str
    """Name of the app."""
    hash: str
    """SHA-256 of the file, in lowercase hexadecimal."""
    area: NotRequired[str]
    """Area of the app. Defaults to default."""
    size: NotRequired[int]
    """Size of the whole package in bytes. Defaults to offset plus Content-Length."""
    offset: NotRequired[int]
    """Position of the body in the package. Defaults to 0."""
    node: NotRequired[str]
    """Node that holds the upload. By default it is looked for."""
    body: NotRequired[bytes]
    """The request body."""


PackagesUploadOutput: TypeAlias = Upload


class PipelinesApplyInput(TypedDict):
    """Create or update a pipeline."""
    name: str
    """Name of the pipeline."""
    accept: NotRequired[list[str]]
    """Findings that only cause a warning instead of stopping the pipeline: skipped_rows, different_key, cascades, missing_cascades, dropped_partitions, renames, restored_target or lost_files."""
    dry_run: NotRequired[bool]
    """Validate the definition and report the outcome without storing it."""
    if_revision: NotRequired[int]
    """Apply only if the pipeline is at this revision. 0 requires that it does not exist."""
    keep_amqp: NotRequired[bool]
    """Whether a message that was published over AMQP keeps its properties and typed headers. If false, it becomes an event with text headers. Without this field, a pipeline keeps its value, and a new one has true."""
    labels: NotRequired[dict[str, str]]
    """The pipeline runs only on runtimes that have all of these labels."""
    mode: NotRequired[Literal["copy", "follow", "copy_and_follow"]]
    """copy reads what exists and completes, follow reads what is added from the first start on, and copy_and_follow (the default) does both."""
    on_error: NotRequired[OnError]
    """Where bad records go. By default a bad record fails the task."""
    parallel: NotRequired[int]
    """Number of tasks for a queue source, 1 to 64. Defaults to 1."""
    reset: NotRequired[bool]
    """Forget the position and start over. Required when the source or the mode changes."""
    sink: Sink
    """Where records go."""
    source: Source
    """Where records come from. Changing it requires a reset, except for tables, columns and credentials."""
    steps: NotRequired[list[PipelinesStep]]
    """Steps that each record passes, in order."""


PipelinesApplyOutput: TypeAlias = PipelinesApplied


class PipelinesBadRecordInput(TypedDict):
    """Get the record that stopped a pipeline."""
    name: str
    """Name of the pipeline."""


PipelinesBadRecordOutput: TypeAlias = BadRecord


class PipelinesCheckInput(TypedDict):
    """Check a pipeline's source and sink."""
    name: str
    """Name of the pipeline."""


PipelinesCheckOutput: TypeAlias = Checked


class PipelinesDeleteInput(TypedDict):
    """Delete a pipeline."""
    name: str
    """Name of the pipeline."""


PipelinesDeleteOutput: TypeAlias = PipelinesDeleted


class PipelinesDemandInput(TypedDict):
    """Get the work that waits for runtimes."""
    label: NotRequired[list[str]]
    """Labels of the runtimes, as NAME=VALUE. Counts the pipelines that ask for no other labels."""


PipelinesDemandOutput: TypeAlias = Demand


class PipelinesFileInput(TypedDict):
    """Get a pipeline as a YAML file."""
    name: str
    """Name of the pipeline."""


PipelinesFileOutput: TypeAlias = PipelineFile


class PipelinesGetInput(TypedDict):
    """Get a pipeline with its tasks."""
    name: str
    """Name of the pipeline."""


PipelinesGetOutput: TypeAlias = Pipeline


class PipelinesHistoryInput(TypedDict):
    """Get the recent rate and lag of a pipeline."""
    name: str
    """Name of the pipeline."""


PipelinesHistoryOutput: TypeAlias = PipelineHistory


class PipelinesListInput(TypedDict):
    """List pipelines."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""


PipelinesListOutput: TypeAlias = PipelineList


class PipelinesPreviewInput(TypedDict):
    """Parse a pipeline file and check whether it can be applied."""
    name: str
    """Name of the pipeline."""
    if_revision: NotRequired[int]
    """Revision that the pipeline must be at. 0 requires that it does not exist."""
    text: str
    """Pipeline file in YAML or JSON, with this pipeline alone."""


PipelinesPreviewOutput: TypeAlias = PipelinePreview


class PipelinesRecopyInput(TypedDict):
    """Copy tables of a pipeline again."""
    name: str
    """Name of the pipeline."""
    tables: list[str]
    """Tables or patterns, written as in the source's definition."""


PipelinesRecopyOutput: TypeAlias = Pipeline


class PipelinesResetInput(TypedDict):
    """Forget a pipeline's position and start over."""
    name: str
    """Name of the pipeline."""


PipelinesResetOutput: TypeAlias = Pipeline


class PipelinesRestartInput(TypedDict):
    """Restart a pipeline at its position."""
    name: str
    """Name of the pipeline."""


PipelinesRestartOutput: TypeAlias = Pipeline


class PipelinesRuntimesInput(TypedDict):
    """List the connected runtimes."""


PipelinesRuntimesOutput: TypeAlias = RuntimeList


class PipelinesSchemaInput(TypedDict):
    """Get the SQL that creates the tables of a pipeline's sink."""
    name: str
    """Name of the pipeline."""


PipelinesSchemaOutput: TypeAlias = TargetSchema


class PipelinesSkipInput(TypedDict):
    """Skip the record that stopped a pipeline."""
    name: str
    """Name of the pipeline."""
    fingerprint: str
    """Fingerprint of the bad record, so that no other record is skipped by mistake."""


PipelinesSkipOutput: TypeAlias = Pipeline


class PipelinesStartInput(TypedDict):
    """Start a stopped pipeline."""
    name: str
    """Name of the pipeline."""


PipelinesStartOutput: TypeAlias = Pipeline


class PipelinesStopInput(TypedDict):
    """Stop a pipeline."""
    name: str
    """Name of the pipeline."""


PipelinesStopOutput: TypeAlias = Pipeline


class PipelinesTryInput(TypedDict):
    """Run steps on sample events."""
    events: list[Any]
    """Samples: CloudEvents in the JSON format, or any other JSON values as the data of events."""
    pipeline: NotRequired[str]
    """Pipeline that the steps are for, which need not exist. Without it, the caller needs write access to all pipelines."""
    steps: list[PipelinesStep]
    """Steps to run."""


PipelinesTryOutput: TypeAlias = Tried


class PipelinesVerifyInput(TypedDict):
    """Compare a pipeline's source with its sink."""
    name: str
    """Name of the pipeline."""


PipelinesVerifyOutput: TypeAlias = Verified


class PipelinesVerifyAfterInput(TypedDict):
    """List further differences between a pipeline's source and sink."""
    name: str
    """Name of the pipeline."""
    after: str
    """The field next of an earlier response, or 0 for the first differences."""


PipelinesVerifyAfterOutput: TypeAlias = Verified


class PortalInput(TypedDict):
    """Open the web portal."""
    path: str


PortalOutput: TypeAlias = str


class ReadyzInput(TypedDict):
    """Check readiness."""
    verbose: NotRequired[str]
    """If present, add one line per component to the response."""
    service: NotRequired[str]
    """Check only this service. Discovery (naming) is ready even without a leader."""


ReadyzOutput: TypeAlias = str


class SchedulingAlarmDeleteInput(TypedDict):
    """Delete an alert rule."""
    alarm: str
    """Name of the alert rule."""


SchedulingAlarmDeleteOutput: TypeAlias = SchedulingDeleted


class SchedulingAlarmListInput(TypedDict):
    """List alert rules."""


SchedulingAlarmListOutput: TypeAlias = AlarmList


class SchedulingAlarmSetInput(TypedDict):
    """Create or update an alert rule."""
    alarm: str
    """Name of the alert rule."""
    new: NotRequired[bool]
    """Fail if the job alert already exists."""
    if_revision: NotRequired[int]
    """Apply only if the job alert is at this revision. 0 requires that there is none."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    area: NotRequired[str]
    """Alert only on jobs in this area. Defaults to all areas."""
    blocked: NotRequired[str]
    """In responses: why it sends no notifications, if its owner is gone or lacks a permission."""
    email: NotRequired[str]
    """Up to 20 comma-separated addresses that receive each notification as an email."""
    failures: NotRequired[int]
    """Number of consecutive failed runs that triggers the alert. Default 1."""
    labels: NotRequired[list[str]]
    """Alert only on jobs with all of these labels, such as team=shop."""
    on: NotRequired[list[str]]
    """Conditions to alert on: failed, late, skipped or missing. Defaults to all."""
    owner: NotRequired[str]
    """In responses: the user who set it last, and whose permissions it needs."""
    repeat: NotRequired[Duration]
    """Interval of reminders until the job recovers, 1m to 720h. By default there are none."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    secret: NotRequired[str]
    """Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key."""
    silence: NotRequired[Duration]
    """Report a job as missing if no run has succeeded for this long. Default 0s (disabled)."""
    topic: NotRequired[str]
    """Topic that receives each notification as a message, with the code as its routing key."""
    updated: NotRequired[str]
    """Time of the last change."""
    url: NotRequired[str]
    """URL that receives each notification as a JSON POST request."""


SchedulingAlarmSetOutput: TypeAlias = Alarm


class SchedulingApplyInput(TypedDict):
    """Create or update several jobs."""
    all: NotRequired[bool]
    """Let a prune without fields select all jobs."""
    dry_run: NotRequired[bool]
    """Report the changes without applying them."""
    jobs: list[NamedSpec]
    """Job definitions in any order. Maximum 1000."""
    prune: NotRequired[Choice]
    """Delete the jobs that match this selector and are not in the request, up to 1000 per request."""


SchedulingApplyOutput: TypeAlias = Applied


SchedulingBackfillInput = TypedDict("SchedulingBackfillInput", {  # noqa: RUF100, UP013
    "area": "NotRequired[str]",
    "job": "str",
    "dry_run": "NotRequired[bool]",
    "from": "NotRequired[str]",
    "params": "NotRequired[dict[str, str]]",
    "run": "NotRequired[str]",
    "until": "NotRequired[str]",
})


SchedulingBackfillOutput: TypeAlias = Backfill


class SchedulingCalendarDeleteInput(TypedDict):
    """Delete a calendar."""
    calendar: str
    """Name of the calendar."""


SchedulingCalendarDeleteOutput: TypeAlias = SchedulingDeleted


class SchedulingCalendarListInput(TypedDict):
    """List calendars."""


SchedulingCalendarListOutput: TypeAlias = CalendarList


class SchedulingCalendarSetInput(TypedDict):
    """Create or update a calendar."""
    calendar: str
    """Name of the calendar."""
    new: NotRequired[bool]
    """Fail if the calendar already exists."""
    if_revision: NotRequired[int]
    """Apply only if the calendar is at this revision. 0 requires that there is none."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    days: list[str]
    """Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15)."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    updated: NotRequired[str]
    """Time of the last change."""


SchedulingCalendarSetOutput: TypeAlias = Calendar


class SchedulingGraphInput(TypedDict):
    """Get the job dependency graph."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""
    job: NotRequired[str]
    """Return only the jobs connected to this job."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingGraphOutput: TypeAlias = Graph


class SchedulingJobDeleteInput(TypedDict):
    """Delete a job."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""
    if_revision: NotRequired[int]
    """Delete the job only if it is at this revision."""


SchedulingJobDeleteOutput: TypeAlias = SchedulingDeleted


class SchedulingJobGetInput(TypedDict):
    """Get a job and its state."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingJobGetOutput: TypeAlias = Job


class SchedulingJobListInput(TypedDict):
    """List jobs."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""
    only: NotRequired[Literal["failing", "running", "paused"]]
    """Filter by state: jobs whose last run failed or was missed, running jobs, or paused jobs."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingJobListOutput: TypeAlias = JobList


class SchedulingJobSetInput(TypedDict):
    """Create or update a job."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""
    if_revision: NotRequired[int]
    """Apply only if the job is at this revision. 0 requires that the job does not exist."""
    after: NotRequired[list[Dependency]]
    """Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."""
    concurrency: NotRequired[Literal["allow", "forbid", "replace", "queue"]]
    """Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    email: NotRequired[Email]
    """Send the output of runs by email. Requires the smtp settings."""
    keep_runs: NotRequired[int]
    """Minimum number of runs retained in the history. Default 100."""
    labels: NotRequired[dict[str, str]]
    """Labels for selecting jobs, such as team=shop."""
    late_after: NotRequired[Duration]
    """Delay after which a run is reported as late. Default 1m."""
    limits: NotRequired[list[str]]
    """Concurrency limits that the job shares with other jobs. They must exist."""
    misfire: NotRequired[Misfire]
    """Handling of missed scheduled times."""
    on_lost: NotRequired[Literal["retry", "fail"]]
    """Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."""
    params: NotRequired[dict[str, str]]
    """Default parameters. A single run can override them."""
    queue_most: NotRequired[int]
    """With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."""
    retry: NotRequired[Retry]
    """Retry policy for failed runs."""
    routing: NotRequired[Routing]
    """Selection of the worker or host for each run."""
    schedule: NotRequired[Schedule]
    """Schedule of the job. A job with neither schedule nor after runs only on demand."""
    start_within: NotRequired[Duration]
    """Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."""
    target: Target
    """Action that each run performs."""
    timeout: NotRequired[Duration]
    """Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."""


SchedulingJobSetOutput: TypeAlias = Job


class SchedulingLimitDeleteInput(TypedDict):
    """Delete a concurrency limit."""
    limit: str
    """Name of the concurrency limit."""


SchedulingLimitDeleteOutput: TypeAlias = SchedulingDeleted


class SchedulingLimitListInput(TypedDict):
    """List concurrency limits."""


SchedulingLimitListOutput: TypeAlias = LimitList


class SchedulingLimitSetInput(TypedDict):
    """Create or update a concurrency limit."""
    limit: str
    """Name of the concurrency limit. The name all applies to every run, and target:NAME to the runs for one host, topic or queue."""
    new: NotRequired[bool]
    """Fail if the limit already exists."""
    if_revision: NotRequired[int]
    """Apply only if the limit is at this revision. 0 requires that there is none."""
    actor: NotRequired[str]
    """Author of the last change, as listener:principal."""
    description: NotRequired[str]
    """Free-text description. Maximum 256 bytes."""
    most: int
    """Maximum concurrent runs. 0 blocks all runs."""
    revision: NotRequired[int]
    """Store revision of the last change."""
    running: NotRequired[int]
    """Number of runs that currently count towards the limit."""
    updated: NotRequired[str]
    """Time of the last change."""


SchedulingLimitSetOutput: TypeAlias = Limit


class SchedulingLogInput(TypedDict):
    """Get the log of a run."""
    run: str
    """ID of the run."""
    after: NotRequired[int]
    """Return only lines after this line number."""
    tail: NotRequired[int]
    """Return only this many lines from the end. By default, the response begins with the first line."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


SchedulingLogOutput: TypeAlias = SchedulingLog | SchedulingLogLine


class SchedulingOverviewInput(TypedDict):
    """Get a summary of jobs, runs and workers."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""


SchedulingOverviewOutput: TypeAlias = SchedulingOverview


class SchedulingPauseInput(TypedDict):
    """Pause or resume jobs."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    below: NotRequired[bool]
    """With job: also select all downstream jobs, to pause or resume a whole dependency graph."""
    job: NotRequired[str]
    """Select only this job, in area or else in the root area."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    paused: bool
    """Set to true to pause the jobs, or to false to resume them."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""


SchedulingPauseOutput: TypeAlias = Paused


SchedulingPreviewInput = TypedDict("SchedulingPreviewInput", {  # noqa: RUF100, UP013
    "area": "NotRequired[str]",
    "count": "NotRequired[int]",
    "from": "NotRequired[str]",
    "job": "NotRequired[str]",
    "lang": "NotRequired[Literal['en', 'zh']]",
    "schedule": "NotRequired[Schedule]",
})


SchedulingPreviewOutput: TypeAlias = Preview


class SchedulingRollbackInput(TypedDict):
    """Roll a job back to an earlier version."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""
    if_revision: NotRequired[int]
    """Apply only if the job is at this revision."""
    version: int
    """Version to restore."""


SchedulingRollbackOutput: TypeAlias = Job


class SchedulingRunInput(TypedDict):
    """Run a job now."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""
    params: NotRequired[dict[str, str]]
    """Parameters for this run. They override the job's parameters of the same name."""
    traceparent: NotRequired[str]
    """W3C traceparent that the run passes to its target. Defaults to the HTTP header of that name. An invalid one is ignored."""
    tracestate: NotRequired[str]
    """W3C tracestate that accompanies traceparent."""


SchedulingRunOutput: TypeAlias = Run


class SchedulingRunCompleteInput(TypedDict):
    """Report the outcome of a run."""
    run: str
    """ID of the run."""
    outcome: NotRequired[Literal["succeeded", "failed", "timed_out", "lost"]]
    """Outcome of the run. Use timed_out if the worker stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded."""
    output: NotRequired[str]
    """Output of the run. The run keeps the first 32 KiB, and its log keeps 1 MiB."""
    token: int
    """Fencing token of the attempt. An outdated token is rejected with stale_token, because the run has been reassigned."""


SchedulingRunCompleteOutput: TypeAlias = Run


class SchedulingRunGetInput(TypedDict):
    """Get a run."""
    run: str
    """ID of the run."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    wait: NotRequired[Duration]
    """Maximum time to wait for the run to end, such as 30s. After it, the run is returned as it is. Default 0s (do not wait)."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingRunGetOutput: TypeAlias = Run


class SchedulingRunKillInput(TypedDict):
    """Cancel a run."""
    run: str
    """ID of the run."""


SchedulingRunKillOutput: TypeAlias = Run


class SchedulingRunListInput(TypedDict):
    """List the runs of a job, or all unfinished runs."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""
    job: NotRequired[str]
    """Name of the job, in area or else in the root area."""
    states: NotRequired[list[str]]
    """Return only runs in one of these states. The value bad matches failed, timed_out and lost."""
    since: NotRequired[str]
    """Return only runs scheduled at or after this time."""
    until: NotRequired[str]
    """Return only runs scheduled before this time."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingRunListOutput: TypeAlias = RunList


class SchedulingTimelineInput(TypedDict):
    """List the recent runs of several jobs."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Select only jobs in this area. Defaults to all areas."""
    labels: NotRequired[list[str]]
    """Select only jobs with all of these labels, such as team=shop."""
    prefix: NotRequired[str]
    """Select only jobs whose name has this prefix."""
    since: NotRequired[str]
    """Start of the period. Defaults to 24 hours ago."""
    until: NotRequired[str]
    """End of the period. Defaults to now."""
    failed: NotRequired[bool]
    """Return only failed, lost and timed-out runs, and only the jobs that have them."""
    most: NotRequired[int]
    """Maximum runs per job; the newest are returned. Default 100."""


SchedulingTimelineOutput: TypeAlias = Timeline


class SchedulingVersionListInput(TypedDict):
    """List the versions of a job."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Area of the job. Defaults to the root area, default."""
    job: str
    """Name of the job."""


SchedulingVersionListOutput: TypeAlias = VersionList


class SchedulingWorkerLeaveInput(TypedDict):
    """Deregister a worker."""
    worker: str
    """ID of the worker."""
    trace_context: NotRequired[bool]
    """For the stream of runs: include traceparent and tracestate."""


SchedulingWorkerLeaveOutput: TypeAlias = SchedulingDeleted


class SchedulingWorkerListInput(TypedDict):
    """List workers."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    area: NotRequired[str]
    """Filter by area."""
    queue: NotRequired[str]
    """Return only workers that serve this queue."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


SchedulingWorkerListOutput: TypeAlias = SchedulingWorkerList


class SchedulingWorkerPollInput(TypedDict):
    """Report progress and poll for runs."""
    worker: str
    """ID of the worker."""
    wait: NotRequired[Duration]
    """Maximum time to wait for runs or cancellations, such as 10s (a third of the default lease). Default 0s (do not wait)."""
    done: NotRequired[list[DoneRun]]
    """Finished runs. Repeat them in each poll until a response arrives."""
    leaving: NotRequired[bool]
    """Drain the worker: it receives no new runs but keeps its current ones."""
    log: NotRequired[list[LogText]]
    """Log output of the worker's runs since the previous poll."""
    report_only: NotRequired[bool]
    """Return immediately and without runs, for a worker that receives them from its stream. The running field then needs only the runs that report progress."""
    running: NotRequired[list[RunningRun]]
    """All runs that the worker is executing. An assigned run that is not listed is redelivered; after 3 deliveries the attempt is lost."""
    timeouts: NotRequired[bool]
    """Include the new timeouts of the running runs whose jobs have changed."""
    trace_context: NotRequired[bool]
    """Include traceparent and tracestate in the assigned runs."""


SchedulingWorkerPollOutput: TypeAlias = Polled


class SchedulingWorkerRegisterInput(TypedDict):
    """Register a worker."""
    area: NotRequired[str]
    """Area of the worker's queues. Defaults to the root area, default."""
    labels: NotRequired[dict[str, str]]
    """Labels that describe the worker."""
    name: NotRequired[str]
    """Display name of the worker, such as its host and process ID."""
    queues: list[str]
    """Queues that the worker serves. Maximum 32."""
    slots: NotRequired[int]
    """Maximum concurrent runs of the worker. Default 1."""
    weight: NotRequired[int]
    """Weight of the worker in weighted routing. Default 1."""


SchedulingWorkerRegisterOutput: TypeAlias = SchedulingRegistered


class SystemApplyInput(TypedDict):
    """Apply a manifest."""
    alerts: NotRequired[list[AlertsRule]]
    """Alert rules."""
    apps: NotRequired[list[AppItem]]
    """Apps."""
    areas: NotRequired[list[WarehouseCreateRequest]]
    """Areas."""
    bindings: NotRequired[list[BindingItem]]
    """Bindings of topics to queues."""
    calendars: NotRequired[list[CalendarItem]]
    """Calendars of jobs."""
    check: NotRequired[bool]
    """Like dry_run, but the permission to read an item suffices. The secrets of an item that the caller may not set are not compared."""
    config: NotRequired[list[ConfigItem]]
    """Published configuration items."""
    config_groups: NotRequired[list[ConfigGroupItem]]
    """Settings of configuration groups."""
    confirmed: NotRequired[list[str]]
    """Like force, for single items, each as LIST/NAME of a dry run's change."""
    dry_run: NotRequired[bool]
    """Return the changes without making them."""
    force: NotRequired[bool]
    """Also make the changes that have a warning, because they destroy something that no manifest restores, such as messages or keys."""
    generators: NotRequired[list[CreateRequest]]
    """ID generators."""
    instances: NotRequired[list[InstanceItem]]
    """Persistent instances of services. Unlike a registration, each needs addresses, and none may be a wildcard."""
    jobs: NotRequired[list[NamedSpec]]
    """Jobs."""
    limits: NotRequired[list[LimitItem]]
    """Concurrency limits of jobs."""
    pipelines: NotRequired[list[PipelineItem]]
    """Pipelines."""
    policies: NotRequired[list[PolicyItem]]
    """Policies of queues and exchanges."""
    prune: NotRequired[bool]
    """Delete the items that this set applied earlier, and that no set lists any more."""
    queues: NotRequired[list[QueueItem]]
    """Queues."""
    quotas: NotRequired[list[QuotaItem]]
    """Quotas of key prefixes."""
    redeploy: NotRequired[bool]
    """Also start a release for an unchanged app whose release has failed or was rolled back, as applying the app alone does."""
    repository: NotRequired[str]
    """With source: the repository that holds that path. Pruning what came from another needs force."""
    roles: NotRequired[list[RoleItem]]
    """Roles."""
    sampling: NotRequired[list[SamplingItem]]
    """Sampling rates of traces."""
    scopes: NotRequired[list[ScopeItem]]
    """Scopes, which select the area of a configuration client."""
    service_accounts: NotRequired[list[AccountItem]]
    """Service accounts, without their keys."""
    services: NotRequired[list[ServiceItem]]
    """Service definitions, without their instances."""
    set: NotRequired[str]
    """Name under which the cluster remembers the items, for pruning."""
    source: NotRequired[str]
    """Path from which the name of the set was derived, if it was. Pruning what came from another path needs force."""
    topics: NotRequired[list[TopicItem]]
    """Topics."""
    uploads: NotRequired[list[str]]
    """Hashes of the packages that a dry run takes as uploaded."""
    user_groups: NotRequired[list[UserGroupItem]]
    """Groups of users and service accounts."""
    users: NotRequired[list[UserItem]]
    """Users."""
    virtual_hosts: NotRequired[list[VirtualHostItem]]
    """Virtual hosts."""
    webhooks: NotRequired[list[WebhookItem]]
    """Webhooks of queues."""


SystemApplyOutput: TypeAlias = AppliedManifest


class SystemAttentionInput(TypedDict):
    """List active alerts with their remedies, most severe first."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemAttentionOutput: TypeAlias = Attention


class SystemClientsInput(TypedDict):
    """List connected and blocked clients."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    all: NotRequired[bool]
    """List all clients, in place of up to 1,000 per node and listener."""


SystemClientsOutput: TypeAlias = ClientList


class SystemClientsRedirectInput(TypedDict):
    """Make clients reconnect, to another node if they know one."""
    address: NotRequired[str]
    """Redirect only connections from this address or network, such as 10.2.0.0/16. An address with a port selects one connection."""
    name: NotRequired[str]
    """Redirect only this user's connections."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemClientsRedirectOutput: TypeAlias = Redirected


SystemClientsRefuseInput = TypedDict("SystemClientsRefuseInput", {  # noqa: RUF100, UP013
    "address": "NotRequired[str]",
    "for": "Duration",
    "name": "NotRequired[str]",
    "node": "NotRequired[str]",
})


SystemClientsRefuseOutput: TypeAlias = ClientList


class SystemClusterInput(TypedDict):
    """Get the cluster's nodes, leader, quorum and lag as this node sees them."""


SystemClusterOutput: TypeAlias = Cluster


class SystemCompareHashesInput(TypedDict):
    """Compare the state hashes of all nodes."""
    content: NotRequired[bool]


SystemCompareHashesOutput: TypeAlias = HashReport


class SystemDiskInput(TypedDict):
    """List what uses the disk of a node's data directory."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemDiskOutput: TypeAlias = DiskUsage


class SystemExportInput(TypedDict):
    """Export a manifest."""
    lists: NotRequired[list[str]]
    """Lists to export, such as queues. Default: all."""


SystemExportOutput: TypeAlias = ExportedManifest


class SystemFinalizeInput(TypedDict):
    """Finalize an upgrade by raising the cluster version."""


SystemFinalizeOutput: TypeAlias = Finalized


class SystemHandoverInput(TypedDict):
    """Hand the cluster over to its standby, or undo that."""
    force: NotRequired[bool]
    """With undo: serve again although the store cannot be reached. The standby must not be promoted."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    undo: NotRequired[bool]
    """Serve again, unless the standby was promoted."""


SystemHandoverOutput: TypeAlias = BackupStatus


class SystemHistoryInput(TypedDict):
    """Get a node's metrics for the last hour."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    series: NotRequired[str]
    """Comma-separated series names. Default: all of writes (state changes per second), requests, errors, ids (per second), request_p99, commit_p99, sync_p99 (seconds), cpu (cores), memory, state_bytes (bytes) and files."""
    cluster: NotRequired[bool]
    """Aggregate the metrics of all responding nodes: latencies are those of the slowest node, writes are the same on every node, and the rest are summed."""
    since: NotRequired[Duration]
    """How far to look back. Default and maximum: 1h."""
    step: NotRequired[Duration]
    """Interval between points, a multiple of the default of 10s. Within an interval, rates are averaged, and latencies and sizes use the maximum."""


SystemHistoryOutput: TypeAlias = History


class SystemInviteInput(TypedDict):
    """Invite a new node and get its join command."""
    host: NotRequired[str]
    """Host name or IP address of the new node, if it cannot determine this itself."""
    id: NotRequired[str]
    """ID of the new node. Default: the next free one of n1, n2, \u2026"""
    replica: NotRequired[bool]
    """Whether the node joins as a read replica, which does not vote."""
    ttl: NotRequired[Duration]
    """Lifetime of the join token, from 1m to 720h. Default: 24h."""


SystemInviteOutput: TypeAlias = Invitation


class SystemLeaderTransferInput(TypedDict):
    """Transfer leadership to a given node or the most up-to-date one."""
    to: NotRequired[str]


SystemLeaderTransferOutput: TypeAlias = Done


class SystemLogInput(TypedDict):
    """Get a node's recent log lines."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""
    level: NotRequired[Literal["debug", "info", "warn", "error"]]
    """Minimum log level."""
    q: NotRequired[str]
    """Words that a line must contain, ignoring case. A leading minus excludes lines that contain the word."""
    after: NotRequired[int]
    """Return only lines after this line number."""
    limit: NotRequired[int]
    """Maximum number of lines. Default: 200. Without after, the newest lines are returned."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


SystemLogOutput: TypeAlias = Log | LogLine


class SystemMaintenanceInput(TypedDict):
    """Turn a node's maintenance mode on or off."""
    id: str
    """Node ID."""
    force: NotRequired[bool]
    """Enter maintenance even if no other node would be left to serve requests, or a stream needs this node."""
    on: bool
    """True enters maintenance mode; false leaves it."""
    reason: NotRequired[str]
    """Reason for the maintenance, shown to other operators; up to 256 bytes."""


SystemMaintenanceOutput: TypeAlias = None


class SystemMemberPromoteInput(TypedDict):
    """Promote a read replica or a joining node to voter."""
    id: str
    caught_up: NotRequired[bool]


SystemMemberPromoteOutput: TypeAlias = Done


class SystemMemberRemoveInput(TypedDict):
    """Remove a node permanently."""
    id: str
    force: NotRequired[bool]


SystemMemberRemoveOutput: TypeAlias = Done


class SystemNodeInput(TypedDict):
    """Get a node's status."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemNodeOutput: TypeAlias = Self


class SystemResumeInput(TypedDict):
    """Let a restored cluster act on other systems."""


SystemResumeOutput: TypeAlias = Resumed


class SystemSearchInput(TypedDict):
    """Search keys, values, configuration and other resources."""
    q: str
    """Search terms: up to 8 words, 256 bytes in total. A result contains all of them, in any order and any case."""
    kinds: NotRequired[str]
    """Kinds of resources to search, separated by commas, such as keys,values."""
    names: NotRequired[bool]
    """Search only names, not contents, which is much faster."""
    limit: NotRequired[int]
    """Maximum number of results. Defaults to 20."""
    all: NotRequired[bool]
    """Return all results in pages of 1,000, sorted by kind, location and name, and search without a time limit."""
    page_token: NotRequired[str]
    """With all: the next_page_token from the previous page of the same search."""


SystemSearchOutput: TypeAlias = SearchResults


class SystemSecurityInput(TypedDict):
    """Get the cluster's CAs, keys, invitations and rotation progress."""


SystemSecurityOutput: TypeAlias = Security


class SystemSecurityChangeInput(TypedDict):
    """Start securing the cluster, or rotating its CA or cluster key."""
    by_hand: NotRequired[bool]
    """For change authority, with certificate and without key: the CA key stays outside the cluster, and certificates are signed manually."""
    certificate: NotRequired[str]
    """For change authority: a CA certificate issued by your organisation, followed by its chain, as PEM. If omitted, the cluster generates a CA."""
    change: Literal["secure", "authority", "key"]
    """Change to start. secure: issue certificates to an insecure cluster. authority: rotate the CA. key: rotate the cluster key."""
    keep_old: NotRequired[Duration]
    """How long the old CA stays trusted after the last node has stopped using it. Default: 720h."""
    key: NotRequired[str]
    """Private key of the CA certificate, as PEM. It is stored encrypted and never returned."""
    self_signed: NotRequired[bool]
    """For change authority: generate a self-signed CA even though the current one was issued externally."""


SystemSecurityChangeOutput: TypeAlias = Security


class SystemServicesInput(TypedDict):
    """List a node's components with their dependencies and states."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemServicesOutput: TypeAlias = Services


class SystemSessionCloseInput(TypedDict):
    """Close a client session."""
    id: str
    """ID of the session. Whoever knows it can use or close the session."""


SystemSessionCloseOutput: TypeAlias = None


class SystemSessionOpenInput(TypedDict):
    """Open a client session."""


SystemSessionOpenOutput: TypeAlias = PeerSession


class SystemSetForgetInput(TypedDict):
    """Forget a set of manifests."""
    set: NotRequired[str]
    """Name of the set."""


SystemSetForgetOutput: TypeAlias = ManifestSet


SystemSetListInput = TypedDict("SystemSetListInput", {  # noqa: RUF100, UP013
    "set": "NotRequired[str]",
    "list": "NotRequired[str]",
    "name": "NotRequired[str]",
})


SystemSetListOutput: TypeAlias = ManifestSetList


class SystemSettingsInput(TypedDict):
    """List a node's effective settings and their origins."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemSettingsOutput: TypeAlias = Settings


class SystemTaskInput(TypedDict):
    """Get a task's progress and result."""
    id: str
    """Task ID."""


SystemTaskOutput: TypeAlias = Task


class SystemTaskCancelInput(TypedDict):
    """Cancel a task."""
    id: str
    """Task ID."""


SystemTaskCancelOutput: TypeAlias = Task


class SystemTasksInput(TypedDict):
    """List running and recent background tasks."""
    node: NotRequired[str]
    """ID of the node that should respond. Defaults to the node that receives the request."""


SystemTasksOutput: TypeAlias = TaskList


class SystemTxnInput(TypedDict):
    """Run several operations atomically."""
    steps: list[Step]
    """Steps to run, in order. Maximum txn.max_steps."""


SystemTxnOutput: TypeAlias = Answer


class SystemWatchInput(TypedDict):
    """Watch changes of any kind in one stream."""
    of: list[str]
    """Subject to watch: keys:PREFIX (such as keys:app/), config:GROUP@AREA (a group in an area and its ancestors; either part is optional), areas, generators, locks, elections, cluster, attention or tasks. Can be repeated up to 32 times."""
    revision: NotRequired[int]
    """Report changes after this store revision. By default, only new changes are reported."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""


SystemWatchOutput: TypeAlias = Message


TracesFindInput = TypedDict("TracesFindInput", {  # noqa: RUF100, UP013
    "service": "NotRequired[str]",
    "operation": "NotRequired[str]",
    "failed": "NotRequired[bool]",
    "min_duration": "NotRequired[Duration]",
    "order": "NotRequired[Literal['newest', 'slowest']]",
    "limit": "NotRequired[int]",
    "since": "NotRequired[Duration]",
    "from": "NotRequired[str]",
    "to": "NotRequired[str]",
    "attributes": "NotRequired[str]",
    "max_duration": "NotRequired[Duration]",
    "succeeded": "NotRequired[bool]",
})


TracesFindOutput: TypeAlias = TraceList


class TracesGetInput(TypedDict):
    """Get a trace."""
    trace_id: str
    """ID of the trace: 32 hexadecimal digits."""


TracesGetOutput: TypeAlias = Trace


class TracesJaegerSamplingInput(TypedDict):
    """Get a sampling rate for a Jaeger remote sampler."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default rate."""


TracesJaegerSamplingOutput: TypeAlias = SamplingStrategy


TracesMapInput = TypedDict("TracesMapInput", {  # noqa: RUF100, UP013
    "since": "NotRequired[Duration]",
    "from": "NotRequired[str]",
    "to": "NotRequired[str]",
})


TracesMapOutput: TypeAlias = Map


TracesMetricsInput = TypedDict("TracesMetricsInput", {  # noqa: RUF100, UP013
    "service": "NotRequired[str]",
    "operation": "NotRequired[str]",
    "step": "NotRequired[Literal['minute', 'hour', 'day']]",
    "since": "NotRequired[Duration]",
    "from": "NotRequired[str]",
    "to": "NotRequired[str]",
})


TracesMetricsOutput: TypeAlias = Metrics


class TracesOtlpInput(TypedDict):
    """Send spans by OTLP."""


TracesOtlpOutput: TypeAlias = dict[str, Any]


class TracesSamplingDeleteInput(TypedDict):
    """Return a service to the default sampling rate."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default of all services."""


TracesSamplingDeleteOutput: TypeAlias = None


class TracesSamplingListInput(TypedDict):
    """List sampling rates."""


TracesSamplingListOutput: TypeAlias = SamplingList


class TracesSamplingSetInput(TypedDict):
    """Set the sampling rate of a service."""
    new: NotRequired[bool]
    """Fail if the service already has a rate."""
    rate: float
    """Probability with which a trace is recorded, from 0 to 1."""
    service: NotRequired[str]
    """Name of the service. Omit it for the default of all services."""


TracesSamplingSetOutput: TypeAlias = Sampling


TracesServicesInput = TypedDict("TracesServicesInput", {  # noqa: RUF100, UP013
    "since": "NotRequired[Duration]",
    "from": "NotRequired[str]",
    "to": "NotRequired[str]",
})


TracesServicesOutput: TypeAlias = TracesServiceList


class WarehouseCompactInput(TypedDict):
    """Compact the history."""
    revision: int
    """Oldest revision that remains readable."""


WarehouseCompactOutput: TypeAlias = Compacted


WarehouseCopyInput = TypedDict("WarehouseCopyInput", {  # noqa: RUF100, UP013
    "dry_run": "NotRequired[bool]",
    "from": "str",
    "if_exists": "NotRequired[Literal['refuse', 'skip', 'replace']]",
    "if_unchanged_since": "NotRequired[int]",
    "move": "NotRequired[bool]",
    "to": "str",
})


WarehouseCopyOutput: TypeAlias = Copied


class WarehouseDefragInput(TypedDict):
    """Defragment this node's state file."""


WarehouseDefragOutput: TypeAlias = Space


class WarehouseDeleteInput(TypedDict):
    """Delete a key."""
    key: str
    """The key. It spans the rest of the path and may contain slashes."""
    if_revision: NotRequired[int]
    """Apply only if the key is at this mod revision. 0 requires that the key does not exist."""
    if_lock: NotRequired[str]
    """Apply only while this lock is held with the given token."""
    if_election: NotRequired[str]
    """Apply only while this election is led with the given token."""
    token: NotRequired[int]
    """Fencing token for if_lock or if_election. An outdated token is rejected with stale_token."""


WarehouseDeleteOutput: TypeAlias = DeletedKey


class WarehouseDeleteRangeInput(TypedDict):
    """Delete keys."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    start: NotRequired[str]
    """First key of the range (inclusive). Cannot be combined with prefix."""
    end: NotRequired[str]
    """End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix."""
    all: NotRequired[bool]
    """Delete all keys, in place of a prefix or range."""
    dry_run: NotRequired[bool]
    """Return the number of matching keys, and the first of them, without deleting anything."""
    if_lock: NotRequired[str]
    """Apply only while this lock is held with the given token."""
    if_election: NotRequired[str]
    """Apply only while this election is led with the given token."""
    token: NotRequired[int]
    """Fencing token for if_lock or if_election. An outdated token is rejected with stale_token."""


WarehouseDeleteRangeOutput: TypeAlias = DeletedKeys


WarehouseDiffInput = TypedDict("WarehouseDiffInput", {  # noqa: RUF100, UP013
    "key": "NotRequired[str]",
    "prefix": "NotRequired[str]",
    "start": "NotRequired[str]",
    "end": "NotRequired[str]",
    "all": "NotRequired[bool]",
    "from": "int",
    "to": "NotRequired[int]",
    "limit": "NotRequired[int]",
})


WarehouseDiffOutput: TypeAlias = Differences


class WarehouseElectionAcquireInput(TypedDict):
    """Campaign in an election."""
    name: str
    """Name of the lock or election."""
    wait: NotRequired[Duration]
    """Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately."""
    holder: str
    """Name of the caller, such as host1:4711. Other clients can see it."""
    lease: NotRequired[str]
    """Lease to attach the claim to. If omitted, the server grants a lease with the given ttl."""
    stay: NotRequired[bool]
    """Keep the place in the queue if the wait expires."""
    ttl: NotRequired[Duration]
    """TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease."""


WarehouseElectionAcquireOutput: TypeAlias = Claim


class WarehouseElectionGetInput(TypedDict):
    """Get the leader of an election."""
    name: str
    """Name of the lock or election."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    token: NotRequired[int]
    """Last fencing token that the caller saw, or 0 for no holder. The watch first reports a holder that differs from it."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseElectionGetOutput: TypeAlias = Claim


class WarehouseElectionListInput(TypedDict):
    """List elections."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseElectionListOutput: TypeAlias = ClaimList


class WarehouseElectionReleaseInput(TypedDict):
    """Release a claim."""
    name: str
    """Name of the lock or election."""
    lease: str
    """Lease of the claim."""
    token: NotRequired[int]
    """Release the claim only if it has this fencing token."""
    revoke: NotRequired[bool]
    """Also revoke the lease."""


WarehouseElectionReleaseOutput: TypeAlias = Changed


class WarehouseFolderWatchInput(TypedDict):
    """Watch a folder."""
    path: str
    """The folder, including the trailing slash. It spans the rest of the path."""
    revision: NotRequired[int]
    """Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned."""
    wait: NotRequired[str]
    """Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately."""


WarehouseFolderWatchOutput: TypeAlias = FolderStep


class WarehouseGetInput(TypedDict):
    """Get a key."""
    key: str
    """The key. It spans the rest of the path and may contain slashes."""
    raw: NotRequired[bool]
    """Return the raw value instead of JSON."""
    revision: NotRequired[int]
    """Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    wait: NotRequired[str]
    """Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseGetOutput: TypeAlias = KeyAnswer


class WarehouseHistoryInput(TypedDict):
    """Get the history of a key."""
    key: str
    """The key. It spans the rest of the path and may contain slashes."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    before: NotRequired[int]
    """Return only versions older than this revision. To page, pass the last mod_revision of the previous page."""
    limit: NotRequired[int]
    """Maximum entries per page. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit."""
    values: NotRequired[bool]
    """Set to false to omit the values."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseHistoryOutput: TypeAlias = KeyHistory


class WarehouseImportInput(TypedDict):
    """Import a batch of keys or leases."""
    action: str
    """One of load (keys without history), replay (changes with history), leases, open and discard."""
    fence: Fence
    """Identifies the migration and the batch. The server sets the position."""
    keys: NotRequired[list[ImportedKey]]
    """For load, keys in ascending order. For replay, changes in revision order."""
    leases: NotRequired[list[ImportedLease]]
    """For leases: the leases to set."""
    more: NotRequired[bool]
    """For load: further batches follow."""
    revision: NotRequired[int]
    """For load, the source's revision. For replay, the last revision that the batch completes."""


WarehouseImportOutput: TypeAlias = ImportResult


WarehouseImportLeasesInput = TypedDict("WarehouseImportLeasesInput", {  # noqa: RUF100, UP013
    "from": "NotRequired[str]",
})


WarehouseImportLeasesOutput: TypeAlias = ImportedLeases


class WarehouseImportStatusInput(TypedDict):
    """Get the state of the key import."""


WarehouseImportStatusOutput: TypeAlias = ImportStatus


class WarehouseLeaseGetInput(TypedDict):
    """Get a lease and its remaining time."""
    id: str
    """ID of the lease."""
    keys: NotRequired[bool]
    """Include the keys attached to the lease."""


WarehouseLeaseGetOutput: TypeAlias = Lease


class WarehouseLeaseGrantInput(TypedDict):
    """Grant a lease."""
    id: NotRequired[str]
    """Lease ID, from 1 to 9223372036854775807. If omitted, the server chooses one."""
    ttl: Duration
    """Time to live, from 1s to 9000000000s."""


WarehouseLeaseGrantOutput: TypeAlias = Lease


class WarehouseLeaseKeepaliveInput(TypedDict):
    """Keep a lease alive."""
    id: str
    """ID of the lease."""


WarehouseLeaseKeepaliveOutput: TypeAlias = Lease


class WarehouseLeaseListInput(TypedDict):
    """List leases."""
    detail: NotRequired[bool]
    """Include each lease's remaining time and attached keys, locks and elections."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseLeaseListOutput: TypeAlias = LeaseList


class WarehouseLeaseRevokeInput(TypedDict):
    """Revoke a lease."""
    id: str
    """ID of the lease."""


WarehouseLeaseRevokeOutput: TypeAlias = Changed


class WarehouseLimitSetInput(TypedDict):
    """Set the store-wide size limit."""
    limit_bytes: int
    """Size limit of the store in bytes: at least 65536, or 0 for the default."""


WarehouseLimitSetOutput: TypeAlias = Space


class WarehouseLockAcquireInput(TypedDict):
    """Acquire a lock."""
    name: str
    """Name of the lock or election."""
    wait: NotRequired[Duration]
    """Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately."""
    holder: str
    """Name of the caller, such as host1:4711. Other clients can see it."""
    lease: NotRequired[str]
    """Lease to attach the claim to. If omitted, the server grants a lease with the given ttl."""
    stay: NotRequired[bool]
    """Keep the place in the queue if the wait expires."""
    ttl: NotRequired[Duration]
    """TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease."""


WarehouseLockAcquireOutput: TypeAlias = Claim


class WarehouseLockGetInput(TypedDict):
    """Get a lock."""
    name: str
    """Name of the lock or election."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    token: NotRequired[int]
    """Last fencing token that the caller saw, or 0 for no holder. The watch first reports a holder that differs from it."""
    wait: NotRequired[str]
    """Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseLockGetOutput: TypeAlias = Claim


class WarehouseLockListInput(TypedDict):
    """List locks."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    limit: NotRequired[int]
    """Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."""
    page_token: NotRequired[str]
    """The next_page_token from the previous page of the same query."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseLockListOutput: TypeAlias = ClaimList


class WarehouseLockReleaseInput(TypedDict):
    """Release a claim."""
    name: str
    """Name of the lock or election."""
    lease: str
    """Lease of the claim."""
    token: NotRequired[int]
    """Release the claim only if it has this fencing token."""
    revoke: NotRequired[bool]
    """Also revoke the lease."""


WarehouseLockReleaseOutput: TypeAlias = Changed


class WarehousePutInput(TypedDict):
    """Put a key."""
    key: str
    """The key. It spans the rest of the path and may contain slashes."""
    if_revision: NotRequired[int]
    """Apply only if the key is at this mod revision. 0 requires that the key does not exist."""
    ttl: NotRequired[str]
    """Delete the key after this time, such as 30s. Minimum 1s. A put without ttl makes the key permanent."""
    lease: NotRequired[str]
    """Attach the key to this lease, so that it is deleted when the lease ends. Cannot be combined with ttl."""
    if_lock: NotRequired[str]
    """Apply only while this lock is held with the given token."""
    if_election: NotRequired[str]
    """Apply only while this election is led with the given token."""
    token: NotRequired[int]
    """Fencing token for if_lock or if_election. An outdated token is rejected with stale_token."""
    body: NotRequired[bytes]
    """The request body."""


WarehousePutOutput: TypeAlias = Written


class WarehouseQuotaListInput(TypedDict):
    """List quotas."""


WarehouseQuotaListOutput: TypeAlias = QuotaList


class WarehouseQuotaSetInput(TypedDict):
    """Set the quota of a prefix."""
    new: NotRequired[bool]
    """Fail if the prefix already has a quota."""
    if_limits: NotRequired[list[int]]
    """Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit."""
    max_bytes: NotRequired[int]
    """Maximum total size of the keys and their current values, in bytes."""
    max_keys: NotRequired[int]
    """Maximum number of keys."""
    max_watches: NotRequired[int]
    """Maximum open watches per node."""
    prefix: str
    """Key prefix that the quota applies to. Empty means all keys."""
    write_rate: NotRequired[int]
    """Maximum puts per second."""


WarehouseQuotaSetOutput: TypeAlias = Quota


class WarehouseRangeInput(TypedDict):
    """List keys."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    start: NotRequired[str]
    """First key of the range (inclusive). Cannot be combined with prefix."""
    end: NotRequired[str]
    """End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix."""
    revision: NotRequired[int]
    """Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned."""
    stale: NotRequired[bool]
    """Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request."""
    keys_only: NotRequired[bool]
    """Omit the values."""
    brief: NotRequired[bool]
    """Return brief_items in place of items, which halves the time that a client needs to read a long list."""
    count: NotRequired[bool]
    """Also return the number of keys in the whole range."""
    limit: NotRequired[int]
    """Maximum entries per page. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit."""
    page_token: NotRequired[str]
    """The next_page_token of the previous page of the same query."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseRangeOutput: TypeAlias = KeyList


class WarehouseRollbackInput(TypedDict):
    """Roll back a key or a prefix."""
    all: NotRequired[bool]
    """Select all keys."""
    dry_run: NotRequired[bool]
    """Return the number of keys that would change, and the first of them, without changing anything."""
    end: NotRequired[str]
    """End of the range (exclusive). Requires start."""
    if_unchanged_since: NotRequired[int]
    """Fail if one of the keys changed after this key revision, such as that of a dry run."""
    key: NotRequired[str]
    """Select a single key."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    revision: NotRequired[int]
    """Key revision to restore the keys to."""
    start: NotRequired[str]
    """First key of the range (inclusive)."""
    store_revision: NotRequired[int]
    """Store revision to restore the keys to, instead of revision."""


WarehouseRollbackOutput: TypeAlias = Rollback


class WarehouseSpaceInput(TypedDict):
    """Get the storage usage."""


WarehouseSpaceOutput: TypeAlias = Space


class WarehouseStatusInput(TypedDict):
    """Get the status of the key-value store."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseStatusOutput: TypeAlias = WarehouseStatus


class WarehouseTreeInput(TypedDict):
    """List one level of the key tree."""
    prefix: NotRequired[str]
    """Prefix whose children to list, such as app/. Defaults to the top level."""
    delimiter: NotRequired[str]
    """Separator of folder names. Defaults to a slash."""
    after: NotRequired[str]
    """Continue after this child, the last one of the previous page."""
    limit: NotRequired[int]
    """Maximum number of children. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit."""
    stale: NotRequired[bool]
    """Allow a stale read from this node's local state."""
    consistency: NotRequired[Literal["linearizable", "stale"]]
    """Read consistency. consistency=stale is equivalent to stale=true."""


WarehouseTreeOutput: TypeAlias = TreeLevel


WarehouseTxnInput = TypedDict("WarehouseTxnInput", {  # noqa: RUF100, UP013
    "else": "NotRequired[list[Operation]]",
    "if": "NotRequired[list[Condition]]",
    "if_holding": "NotRequired[list[Held]]",
    "then": "NotRequired[list[Operation]]",
})


WarehouseTxnOutput: TypeAlias = Result


class WarehouseWatchInput(TypedDict):
    """Watch keys."""
    prefix: NotRequired[str]
    """Select the keys with this prefix."""
    start: NotRequired[str]
    """First key of the range (inclusive). Cannot be combined with prefix."""
    end: NotRequired[str]
    """End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix."""
    key: NotRequired[str]
    """Select a single key."""
    revision: NotRequired[int]
    """Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned."""
    wait: NotRequired[str]
    """Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately."""
    prev: NotRequired[bool]
    """Include the previous version with each change."""
    values: NotRequired[bool]
    """Set to false to omit the values."""


WarehouseWatchOutput: TypeAlias = KeyEvents
