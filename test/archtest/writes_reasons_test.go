package archtest

// Reasons that several functions share.
const (
	revokesLease   = "the lease is revoked if its key or its wait fails"
	inParts        = "the work can exceed the budget of one command"
	outsideTheLog  = "it writes to memory, NATS, a database or another cluster, which no command can include"
	revocation     = "credentials are revoked in order, and each step is wanted even if the next fails"
	upload         = "an upload resumes, and a package that no release uses is collected"
	leaderFinishes = "the first write decides, and the leader's loop does the rest if the request fails"
	rehash         = "the first write only renews the hash of a correct password"
	savedLogin     = "the second write only updates the CLI's own files"
	offline        = "it works on a stopped node, which does not start on unfinished work"
	repair         = "each step repairs a file of its own, and the next start does the rest"
	retry          = "it writes again only if the attempt before had no effect"
	readOnlyTxn    = "the earlier transactions only read"
	conversation   = "each message, delivery, report or heartbeat stands alone"
	handover       = "the store must see each mode before the next; the cluster rejects writes in between, and the request can be repeated"
	background     = "it is background work, which the next round completes"
)

// writesTwice has every function that can write after an earlier write, with the reason why that is safe.
var writesTwice = map[string]string{
	// The first write is taken back if the second is rejected.
	"mq.Service.setLog":                    "the definition is reverted if JetStream rejects the stream; otherwise the error says that it stays",
	"server/consul.Door.storeSession":      revokesLease,
	"client.Client.holdClaim":              revokesLease,
	"warehouse.Service.Claim":              revokesLease,
	"warehouse/etcd.Door.contend":          revokesLease,
	"cmd/nekoq/internal/cli/lock.app.hold": revokesLease,
	"warehouse/etcd.Door.LeaseGrant":       "it retries only an attempt without effect, and revokes the empty lease of an invalid token",
	"warehouse/etcd.Door.MemberAdd":        "the second write takes the first back",

	"services/backup.Service.handover":                  handover,
	"services/backup/internal/upload.Uploader.Handover": handover,
	"services/backup/internal/upload.term.undoHandover": handover,

	// Everything is checked first, and an error says what was done.
	"mq/amqp.connection.purgeQueue":                     inParts,
	"services/access/rabbitmq.plan.submit":              inParts,
	"services/access/rabbitmq.Accounts.change":          inParts,
	"mq.Service.Seek":                                   inParts,
	"mq.Service.commitParts":                            inParts,
	"mq.Service.moveDeadByID":                           inParts,
	"mq.Service.submitInBatches":                        inParts,
	"mq/broker/internal/jsapi.API.deleteAll":            inParts,
	"mq/broker/internal/jsapi.API.remove":               inParts,
	"mq/internal/streams.Store.Acknowledge":             "only during an upgrade; each settlement stands alone, and may be repeated",
	"scheduling.Service.Pause":                          inParts,
	"warehouse.Service.deleteInParts":                   inParts,
	"warehouse/config/importer.Import":                  inParts,
	"cmd/nekoq/internal/cli/job.app.applyJobs":          inParts,
	"mq.Service.DeleteTopic":                            outsideTheLog,
	"mq.Service.sendDirect":                             outsideTheLog,
	"mq/broker.eventLogs.publish":                       outsideTheLog,
	"hosts/uplink.Service.attach":                       outsideTheLog,
	"pipelines.Service.Delete":                          outsideTheLog,
	"server/consul.changeSet.apply":                     outsideTheLog,
	"services/access.Service.rotateSigningKey":          revocation,
	"services/access.Service.replaceSigningKey":         revocation,
	"cmd/nekoq/internal/cli/cluster.app.clusterRemove":  revocation,
	"cmd/nekoq/internal/cli/cluster.app.replaceSecrets": revocation,
	"warehouse.Service.Release":                         "revoking a lease can take several commands",
	"cmd/nekoq/internal/cli/job.app.jobKill":            "each run is a request of its own",
	"cmd/nekoq/internal/cli/kv.app.kvRollback":          "the second request is a dry run",
	"internal/proctree.StartOwned":                      "the first write only removes the records of killed orphans",

	// The copies of streams, which no request writes.
	"internal/natsserver.CutBack":         "it may be repeated, and the copy is valid after each file",
	"mq/broker.Door.Start":                "the links are valid without a server",
	"mq/broker.expiryGuard.prepareCopies": "each copy stands alone, and a failure keeps it",
	"mq/broker.expiryGuard.reviewHolds":   "each step stands alone",
	"mq/broker.expiryGuard.updateLinks":   "the next round completes it",

	// An error says what was done.
	"cmd/nekoq/internal/cli/job.app.importCronJobs": "a job can be paused only once it exists",
	"cmd/nekoq/internal/cli/auth.appPlan.apply":     "the role is of use alone, and a repeat adds the account",
	"cmd/nekoq/internal/cli/mq.app.publish":         "input of any length is sent in atomic batches",

	// The result of the first write is later completed or garbage-collected, or is valid on its own.
	"cmd/nekoq/internal/cli/lock.app.runAndRelease":      "a lock that is not released expires with its lease",
	"client.Packages.send":                               upload,
	"hosts/internal/packages.Service.upload":             upload,
	"cmd/nekoq/internal/cli/app.app.applyFile":           upload,
	"services/lease.Service.Revoke":                      leaderFinishes,
	"services/peer.Service.promoteAsLeader":              leaderFinishes,
	"mq/broker/internal/jsapi.API.deleteConsumer":        leaderFinishes,
	"services/access.Service.LogIn":                      rehash,
	"services/access.Service.changePassword":             rehash,
	"mq/broker.accessControl.logIn":                      rehash,
	"server/consul.Door.ServeHTTP":                       rehash,
	"services/access.Service.logOut":                     "the first write only lists the session, which is valid either way",
	"services/access.Service.logInExternal":              "the first write copies what the identity provider says of the user",
	"naming.Service.registerForHost":                     "it fails only if it has registered nothing",
	"numgen.Service.Append":                              "a generator is created on first use, after the request has been checked",
	"mq/internal/session.grant":                          "the lease is empty, and expires if the client session cannot be opened",
	"mq/broker/internal/legacymqtt.Hooks.Prepare":        "the first write sets up a stream that all MQTT clients share",
	"mq/broker/internal/legacymqtt.Server.claimClientID": "the first write sets up a stream that all MQTT clients share",
	"warehouse/etcd.Door.MemberRemove":                   "the first write records that the member has started, which is true either way",
	"services/peer.Service.joinAsLeader":                 "the handshake stores only what a node learns about its cluster",
	"services/peer.Service.join":                         "the handshake stores only what a node learns about its cluster",
	"cmd/nekoq/internal/cli/auth.app.authLogin":          savedLogin,
	"cmd/nekoq/internal/cli/cluster.Founding.Create":     savedLogin,
	"cmd/nekoq/internal/cli/cluster.app.clusterJoin":     savedLogin,
	"cmd/nekoq/internal/cli/contexts.app.delete":         savedLogin,
	"cmd/nekoq/internal/cli/cluster.app.clusterRecover":  offline,
	"server/internal/offline.Node.Recover":               offline,
	"server/internal/offline.Node.moveAside":             offline,
	"server/internal/offline.Node.recoverState":          offline,
	"services/peer.BeginNew":                             offline,
	"mq/broker.Folder.RestoreStream":                     offline,
	"mq/broker.RecoverStreams":                           offline,
	"internal/natsserver.SetSingleReplica":               offline,
	"internal/natsserver.Repair":                         repair,
	"internal/natsserver.repair.decompressEnd":           repair,
	"internal/natsserver.repair.eraseStart":              repair,
	"internal/natsserver.repair.salvage":                 repair,
	"internal/natsserver.updateStreamMeta":               repair,
	"mq/broker.newServer":                                repair,
	"mq/broker.supervisor.startServer":                   repair,
	"cmd/nekoq/internal/cli/config.writeArchive":         "it exports to local files, which the next export overwrites",

	// Only one write takes effect.
	"cmd/nekoq/internal/cli/auth.app.logInByDevice": retry,
	"cmd/nekoq/internal/cli/lock.app.acquire":       retry,
	"mq.clientSession.submitOnce":                   "the client session deduplicates the retries",
	"mq/internal/session.Manager.Join":              retry,
	"mq/broker.setStream":                           retry,
	"services/peer.Service.changeSecurityAsLeader":  retry,
	"services/reseal.ChangeRow":                     retry,
	"warehouse/etcd.Door.DeleteRange":               retry,
	"warehouse/etcd.Door.LeaseRevoke":               retry,
	"warehouse/etcd.Door.Put":                       retry,
	"warehouse/etcd.Door.Txn":                       retry,
	"warehouse/etcd.Door.proposeAsRoot":             retry,
	"server/consul.Door.changeKeys":                 readOnlyTxn,
	"server/consul.Door.destroySession":             readOnlyTxn,
	"server/consul.Door.renewSession":               readOnlyTxn,
	"server/consul.Door.scan":                       readOnlyTxn,
	"server/consul.txnAttempt.commit":               readOnlyTxn,
	"server/consul.txnAttempt.readAll":              readOnlyTxn,

	// The writes are not those of one request.
	"client.Jobs.Work":                                     conversation,
	"client.consumer.receiveLoop":                          conversation,
	"client.registrar.registerAgain":                       conversation,
	"client.workSession.serve":                             conversation,
	"cmd/nekoq/internal/cli/kv.keepAliveLoop":              conversation,
	"cmd/nekoq/internal/cli/mq.app.mqPull":                 conversation,
	"cmd/nekoq/internal/cli/svc.app.registerWhileRunning":  conversation,
	"hosts/internal/agents.Registry.watch":                 conversation,
	"hosts/uplink.session.run":                             conversation,
	"hosts/uplink.session.sendHeartbeats":                  conversation,
	"hosts/uplink.session.serve":                           conversation,
	"mq.subscription.Next":                                 conversation,
	"mq/amqp.channel.basicCancel":                          conversation,
	"mq/amqp.channel.basicGet":                             conversation,
	"mq/amqp.channel.basicPublish":                         conversation,
	"mq/amqp.channel.flush":                                conversation,
	"mq/amqp.channel.flushSettles":                         conversation,
	"mq/amqp.connection.handshake":                         conversation,
	"mq/amqp.connection.read":                              conversation,
	"mq/mqtt.connection.consume":                           conversation,
	"mq/mqtt.connection.handshake":                         conversation,
	"mq/mqtt.connection.takeSession":                       retry,
	"mq/mqtt.Listener.lookUp":                              retry,
	"mq/mqtt.Service.leadOnce":                             background,
	"mq/grpcapi.service.deliver":                           conversation,
	"scheduling.Service.Poll":                              conversation,
	"services/lease.Service.renew":                         conversation,
	"warehouse/etcd.keepAliveStream.serve":                 conversation,
	"hosts/internal/commands.Service.cancelForbidden":      background,
	"mq/broker.mover.moveStream":                           background,
	"mq/broker.supervisor.applyRoutes":                     background,
	"mq/broker/internal/legacymqtt.Hooks.relayUntil":       background,
	"mq/broker/internal/legacymqtt.importer.deleteStreams": background,
	"mq/broker/internal/legacymqtt.importer.run":           background,
	"pipelines.planner.adopt":                              background,
	"scheduling.Service.serveRuns":                         background,
	"scheduling.resultBatcher.submit":                      background,
	"services/access.Service.begin":                        background,
	"services/alerts.Service.adoptRules":                   background,
	"services/alerts.Service.evaluate":                     background,
	"services/audit.Service.maintain":                      background,
	"internal/idempotency.Store.Expire":                    background,
	"services/peer.reconciler.initTrust":                   background,
	"services/peer.reconciler.initCluster":                 background,
	"services/peer.reconciler.advanceTrust":                background,
	"services/peer.reconciler.advanceMember":               background,
	"services/peer.reconciler.reconcile":                   background,
	"services/reseal.Loop.reencryptAll":                    background,
	"services/reseal.Loop.reencryptOnce":                   background,
	"warehouse/config.Service.prune":                       background,
}
