/// <reference lib="esnext.disposable" preserve="true" />
/// <reference types="node" preserve="true" />

export type { Stoppable } from "./background.js";
export { type CallOptions, Client } from "./client.js";
export type {
  Config,
  ConfigDraftOptions,
  ConfigDraftsOptions,
  ConfigListener,
  ConfigOptions,
  ConfigPublishOptions,
  ConfigSetOptions,
  ConfigValues,
  ListenOptions,
} from "./config.js";
export type { ConsumeOptions, Consumer } from "./consumer.js";
export type { Discovery, Instance, LookupOptions, RegisterOptions, Registration } from "./discovery.js";
export type { Data } from "./encoding.js";
export {
  ClosedError,
  type Code,
  ConflictError,
  ForbiddenError,
  InvalidArgumentError,
  LockLostError,
  NekoQError,
  NotFoundError,
  OutcomeUnknownError,
  StaleTokenError,
  TLSError,
  TooLargeError,
  UnauthenticatedError,
  UnavailableError,
  UnroutedError,
} from "./errors.js";
export type * as api from "./generated.js";
export { type OperationName, OPERATIONS } from "./generated.js";
export type { IDOptions, IDs, SetCounterOptions } from "./ids.js";
export type { Jobs, WorkOptions } from "./jobs.js";
export type { Entry, KV, Transaction, TxnResult, Watch, WatchEvent, WriteOptions } from "./kv.js";
export type { HeldLock, Lock, LockOptions } from "./locks.js";
export { Message } from "./message.js";
export type { BindOptions, EnqueueManyOptions, EnqueueOptions, MessageOptions, MQ, NewMessage, PublishOptions, UnbindOptions } from "./mq.js";
export type { QueueChanges, QueueOptions, TopicChanges, TopicOptions } from "./mq.js";
export type { AnyCase } from "./options.js";
export { Reject, Retry } from "./outcome.js";
export { type GroupOptions, type MessageState, type PeekOptions, QueuedMessage } from "./queued-message.js";
export type { ClientOptions } from "./settings.js";
export * as step from "./step.js";
export { type DueOptions, type Duration, parseDuration, type Time } from "./time.js";
export type { Abortable } from "./transport.js";
export * as txn from "./txn.js";
export { version } from "./version.js";
export type { Run, Worker } from "./worker.js";
