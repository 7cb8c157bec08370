// Package clusterversion is the table of what each cluster version enables.
//
// Nodes of different releases apply the same log, and must store the same bytes. So a new command, a new field or a
// change to an applier waits until the leader has raised the cluster version, which it does once every node
// supports it. Each constant is the first version that has its feature:
//
//	if tx.AtLeastVersion(clusterversion.DeadLetterIndex) {
//
// The value of a released constant never changes, because logs and backups are replayed with it.
// Version 1 has all that is not listed. A constant goes when no code needs it any more; see Floor.
package clusterversion

// Latest is the newest version that this binary supports.
const Latest = 7

// Version 2, of release 51e4335d.
const (
	// The platform.
	Alerts               = 2 // the commands of alert rules
	Budgets              = 2 // the work of one command is bounded; see state.Tx.Budgeted
	IdempotencyKeys      = 2 // the header Idempotency-Key
	BoundedSessions      = 2 // the results that sessions keep have a size limit
	RuntimeRole          = 2 // the built-in role of pipeline runtimes
	RulesForMoreServices = 2 // the kinds of rules for the services of this version, and rules with via grpc

	// Messaging.
	BalancedCounters    = 2 // a message that is cancelled, deleted or replaced counts as dropped
	DeadLetterIndex     = 2 // dead letters are indexed by time, for their limits
	DedupeWindowChanges = 2 // a changed deduplication window applies to the IDs that were already seen
	DelayedMessageIndex = 2 // a delayed message is listed under its groups, and kept by a topic with retention
	DistinctFinish      = 2 // a commit or rollback of prepared messages rejects duplicate IDs
	MessageTimers       = 2 // each expiry has a timer, and a timer that is due soon wakes the leader
	PreciseDeadlines    = 2 // a delivery ends at its acknowledgement deadline, also for those who wait for it
	QueueOptions        = 2 // topology.KindSetQueueV2
	RedriveClearsHold   = 2 // a redriven message does not inherit the delivery of a replayed copy
	SharedBodies        = 2 // dead letters and delayed messages refer to a large body rather than copy it
	StreamSettings      = 2 // the settings of JetStream's streams and consumers are stored, and apply to queues
	StrictQueueLimits   = 2 // the limits of a queue also cover prepared, replayed, redriven and in-flight messages
	WebhookOptions      = 2 // the options and the status of a webhook

	// The other services.
	Hosts      = 2 // the commands of hosts, apps and packages, and jobs that run on hosts
	Pipelines  = 2 // the commands of pipelines
	TracedRuns = 2 // a run of a job continues its caller's trace
	Traces     = 2 // the commands of traces
)

// Version 3, of release b4c2d681.
const (
	// The platform.
	AlertDelivery    = 3 // email, reminders and silences, for alert rules and jobs
	ImportedAccounts = 3 // users and tokens record that a migration created them
	Migrations       = 3 // the commands of nekoq migrate
	Owners           = 3 // stored work records its owner, and stays within the owner's permissions

	// Messaging.
	AMQP         = 3 // AMQP with its names and rules, publishing straight to a queue, and batched trims
	PoolRotation = 3 // the nodes take turns to receive from a group

	// The other services.
	AgentProtocol      = 3 // agents' protocol versions, before_release hooks, trials on held hosts and an app's fallback
	ChangeServiceGroup = 3 // discovery's KindChangeGroup
	StaticChecks       = 3 // static health checks of persistent instances
	NodeWorkerIDs      = 3 // a client cannot use a worker ID that a node has leased
	QuotaAfterRemoval  = 3 // overlapping deletes in a transaction free a key's quota only once
	RuntimeProtocol    = 3 // version 1 of the protocol of pipeline runtimes, with its commands to recopy, skip and fail
)

// Version 4, of release bcface70.
const (
	// The platform.
	Batches            = 4 // state.KindBatch
	ClockSteps         = 4 // the state records steps of the clock, and timers allow for them
	CreateOnly         = 4 // state.KindAbsent, the guard of a write that must not replace anything
	OwnerCredentials   = 4 // an owner includes the credential that applied the work
	RabbitMQAccounts   = 4 // rules on virtual hosts, and RabbitMQ's accounts
	ReadReplicas       = 4 // members that never vote
	Revocations        = 4 // a credential records who created it, and revocations are remembered
	RevokeUnchanged    = 4 // leasetable.KindRevokeUnchanged
	Sites              = 4 // state.SiteMode, and what a restored copy skips
	TokenSweepOnDemand = 4 // creating a token reads the others only if it must

	// Messaging.
	AMQPManagement       = 4 // virtual hosts, policies and delayed exchanges, and closer imitation of RabbitMQ's queues
	BoundedTransfers     = 4 // forwarded and transferred messages use no more IDs of one revision than a publish
	LateAcknowledgements = 4 // queuetable.KindAcknowledge, which accepts the receipt of any delivery
	MQTT                 = 4 // MQTT's sessions and retained messages are in the state
	QueueRestore         = 4 // a queue can be restored from a backup into a running cluster
	StreamRecords        = 4 // the state records which streams exist

	// The other services.
	ConditionalRevert   = 4 // RevertCommand.UnchangedSince of the key-value store
	ConditionalRollback = 4 // RollBackApp.IfLatest
	EtcdLeaseHolders    = 4 // the holder of a lease needs no permission on its keys to use it through etcd's API
	IDLeaseOwners       = 4 // appliers compare a client's claim on IDs with what it has leased
	RunUsers            = 4 // a worker records its owner, and a start the revision at which it was authorized
)

// Version 5, of release 447bb3f8.
const (
	// The platform.
	DraftRules     = 5 // rules with the action draft
	EventLogBackup = 5 // the segments of the continuous backup have the messages of event logs
	ImportedSalts  = 5 // a migration tells a RabbitMQ user's new salt from a new password
	LimitShares    = 5 // at a limit that an applier checks, a small holder is still served; see package share
	ManifestSets   = 5 // a set of manifests records who applied it, and from where
	RevokedChains  = 5 // a cascade starts from any token of a long chain of revoked ones
	SeparateRoles  = 5 // a user's roles for virtual hosts have rows of their own

	// Messaging.
	BodySizes          = 5 // every AMQP queue counts the size of its messages' bodies
	DeliveryLimits     = 5 // a queue can be paused, and can limit its rate of deliveries and its unacknowledged messages
	ForwardedAMQP      = 5 // pipelines and edited dead letters keep AMQP properties, and a pipeline's sink can be a queue
	EventLogRows       = 5 // the inventory of streams marks those of event logs
	HeldForwards       = 5 // dead letters wait for their exchange while the disk has no room for messages
	KeptDefaultGroup   = 5 // a queue's first named group can leave the default group in place
	LastDeadLetters    = 5 // an unused queue waits briefly for messages that are about to be dead-lettered
	MQTTExpiry         = 5 // expired messages leave their backlogs, and abandoned sessions of MQTT 3.1.1 can expire
	MQTTNames          = 5 // every MQTT topic has a subject of its own, and a first level with a dot can name a topic
	MQTTOrder          = 5 // MQTT's messages, subscriptions and wills have positions in one order
	MQTTPacketIDs      = 5 // a packet ID that is still in use neither stalls a session nor hides a new message
	MQTTPassOn         = 5 // a member of a shared subscription passes on what it cannot take
	MQTTRules          = 5 // rules on MQTT's topic filters
	OutageTimers       = 5 // unused queues and MQTT sessions outlast a time in which no client could come
	PrefetchedMessages = 5 // a message that was lost with its consumer before any handler saw it is not blamed
	RetainedLimit      = 5 // MQTT's retained messages have a total limit
	SuspendedLimits    = 5 // TTLs and length limits do not apply to the queues of a migration until its cut-over
	UnlimitedOldQueues = 5 // quorum queues that come straight from version 3 get no default delivery limit
	VirtualHostLimits  = 5 // a virtual host has limits for bytes, queues and connections
	WaitingMessages    = 5 // a delayed exchange is not unused while messages wait in it, and its dead letters close no cycle

	// The other services.
	ConfigDependants = 5 // a change of a configuration item is checked against the items that refer to it
	ConfigReview     = 5 // a group of configuration items can require that a second user publishes
	InstanceClients  = 5 // a persistent instance records the client that registered it
	KeyHistoryShares = 5 // a quota counts the history of its keys, and one prefix cannot fill the store
	LateResults      = 5 // a host's result replaces the outcome that a timeout has assumed
	ResumedCounters  = 5 // releases of apps, epochs of pipelines and the history of jobs allow for a restore's jump
	StaleDrafts      = 5 // scheduled releases and canaries keep the release that they were prepared from
	StartDeadlines   = 5 // a run that has waited too long for its start ends as missed
)

// Version 6, of release 431f3cf7a.
const (
	// Messaging.
	DropReasons        = 6 // a group counts its dropped messages by reason
	HolderDeadlines    = 6 // a take can set a minimum timeout, and a hold records the consumer's ID for its take
	MessageStates      = 6 // a hold records when its state began, and a message can be retried or rejected by its ID
	MQTTCandidates     = 6 // a publish skips the subscribers that have no allow rule for its topic
	QueueAgeAlerts     = 6 // an alert rule can watch the age of a queue's oldest message
	QueueDeduplication = 6 // a queue has a dedupe_window, and a publish straight to it can have IDs and a delay

	// The other services.
	AppliedDefinitions = 6 // an app records the definition that was last applied, also if that started no release
	DeferredEmail      = 6 // a recipient whom the SMTP server defers gets a queue of its own, and a test clears a delivery error
	JobOptions         = 6 // options of a job say what applies to its waiting runs, and to commands that outlast their runs
	PipelineAMQPOption = 6 // an option of a pipeline says whether it keeps AMQP messages as they are
	RunResults         = 6 // a run keeps its worker's whole result
	SetCounters        = 6 // a counter can be set, or wait for that after a restore; one that is new or was set skips nothing
)

// Version 7, of release 0.8.0.
const (
	// Credentials.
	CreatedCredentials = 7 // a token or key that has created others is removed only if the request says what becomes of them
	SingleSignOnTokens = 7 // the leader gives an expiry to the stored tokens of users who log in at the provider

	// Messaging.
	CompletedWork     = 7 // the acknowledgement of a handler that has completed late counts
	HandlerStacks     = 7 // a message keeps the frames of its latest exception
	KeptDeadLetters   = 7 // dead letters stay until somebody acts, and have a budget of their own
	KeptPrepared      = 7 // an undecided prepared message stays while its topic or a queue exists
	LoggedMQTT        = 7 // an MQTT message is confirmed when its event log has stored it
	NoLogAlternates   = 7 // an event log cannot become the alternate of a topic
	QueueActions      = 7 // rules with the actions publish and consume
	RedriveClearsPath = 7 // a redrive removes the path by which pipelines end loops
	RedriveOnce       = 7 // a redrive leaves out the messages that became dead letters after it began
	StoredIDsOnly     = 7 // only a message that is stored uses up its unique ID
	UnboundTopics     = 7 // a new topic rejects publishes until its first binding

	// Pipelines.
	DroppedPartitions = 7 // a new pipeline into a database stops at a dropped PostgreSQL partition
	LoopedRecords     = 7 // version 4 of the protocol of runtimes, which count the records that they drop to end a loop
	SoleReaders       = 7 // of two pipelines that are put on one consumer group at the same time, one is rejected

	// Jobs and IDs.
	DeclaredSecrets = 7 // a job or a check lists the headers and variables that are secret whatever their names
	FollowUpRuns    = 7 // a dependent job that is busy runs once more when it ends
	LateOneTimeRun  = 7 // a job whose time has just passed runs, and an older time is recorded as missed
	LimitsInUse     = 7 // a job names only a concurrency limit that exists, and one that is in use cannot be deleted
	ReclaimedSlots  = 7 // a worker that has not confirmed a cancellation in time gets its slot back
	RequestedRuns   = 7 // a requested run that cannot be queued fails

	// Hosts.
	PacedClusters = 7 // the batch, max_failed and expire of a deep command hold for the hosts of attached clusters

	// IDs.
	DroppedBlocks = 7 // every node drops the leased blocks of a segment that is set

	// Configuration.
	ConfigConflicts   = 7 // a draft, a canary or a scheduled release undoes nobody's change
	EscapedReferences = 7 // a reference in a double-quoted string is escaped
	InheritedSecrets  = 7 // an override of a secret, and its release after a deletion, are secret
	ScopeRevisions    = 7 // the applier checks the if_revision of a scope
)
