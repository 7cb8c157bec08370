// Client sessions, in which writes are numbered. The servers remember the result of each number, so a retry takes effect once.

import { hasCode } from "./errors.js";
import { race } from "./time.js";

/** How far a session's newest write may be ahead of its oldest unfinished one. The server keeps 4,096 results. */
const WINDOW = 2048;
/**
 * Half of the default of native.session_ttl. After a longer pause, the idle connection is often dead as well. A write that
 * failed on it and then found its session expired would have an unknown outcome, so it starts in a new session.
 */
const MAX_IDLE_MS = 30 * 60_000;
const MAX_EXPIRED_SESSIONS = 2;
const MAX_PERMISSION_CHANGES = 5;

/** Gives each write a higher number than the one before. */
class Session {
  #next = 1;
  /** In ascending order. */
  readonly #unfinished = new Set<number>();
  /** By the wall clock, which also advances while the machine is suspended. */
  #usedAt = Date.now();

  constructor(readonly id: string) {}

  /** The servers may forget the results below this number. */
  get oldestUnfinished(): number {
    return this.#unfinished.values().next().value ?? this.#next;
  }

  /** Returns the next number, or undefined if the write needs a new session. */
  begin(): number | undefined {
    const now = Date.now();
    if (now - this.#usedAt > MAX_IDLE_MS || this.#next - this.oldestUnfinished >= WINDOW) return undefined;

    if (this.#unfinished.size === 0) {
      // Processes that are restored from one snapshot share a session. With equal numbers, their writes would be dropped as
      // retries. The one that is behind gets an expiry.
      const microseconds = now * 1000 + Math.floor((performance.now() % 1) * 1000);
      this.#next = Math.max(this.#next, microseconds);
    }

    this.#usedAt = now;
    this.#unfinished.add(this.#next);
    return this.#next++;
  }

  finish(number: number): void {
    this.#unfinished.delete(number);
  }
}

/** The session in which a client's new writes are numbered. One that has been replaced expires on the servers. */
export class Sessions {
  current: Session | undefined;
  #opening: Promise<void> | undefined;

  /**
   * Waits for a new session, and returns false after the timeout. The first caller's `request` opens it for all of them,
   * and goes on if that caller leaves.
   */
  async open(request: () => Promise<string>, timeout: number, signal?: AbortSignal, unref?: boolean): Promise<boolean> {
    const opening = (this.#opening ??= this.#startOpening(request));
    await race(opening, timeout, [signal], unref);
    if (this.#opening !== opening) return true;

    // The node may be frozen, and the next attempt must not wait for it again.
    this.#opening = undefined;
    return false;
  }

  #startOpening(request: () => Promise<string>): Promise<void> {
    const opening = request().then((id) => void (this.current = new Session(id)));

    const forget = () => {
      if (this.#opening === opening) this.#opening = undefined;
    };
    opening.then(forget, forget);
    return opening;
  }
}

/** The number that all attempts of one write carry. */
export class NumberedWrite {
  readonly #sessions: Sessions;
  #session: Session | undefined;
  #number = 0;
  #expiredSessions = 0;
  #permissionChanges = 0;

  constructor(sessions: Sessions) {
    this.#sessions = sessions;
  }

  /** Returns the parameter request_number for the next attempt, or undefined if a session must be opened first. */
  parameter(): string | undefined {
    if (!this.#session) {
      const { current } = this.#sessions;
      const number = current?.begin();
      if (!current || number === undefined) return undefined;

      this.#session = current;
      this.#number = number;
    }
    return `${this.#session.id}.${this.#number}.${this.#session.oldestUnfinished}`;
  }

  /** Gives up the number and returns true, if the error proves that nothing was written and another number may succeed. */
  renumberAfter(error: unknown, mayHaveRun: boolean): boolean {
    let isWorthIt = false;
    if (hasCode(error, "session_expired")) {
      if (this.#sessions.current === this.#session) this.#sessions.current = undefined;
      isWorthIt = !mayHaveRun && ++this.#expiredSessions <= MAX_EXPIRED_SESSIONS;
    } else if (hasCode(error, "conflict") && error.fields[0]?.field === "auth_revision") {
      // A user or role changed while the write was on its way. The session has stored this error as its result.
      isWorthIt = ++this.#permissionChanges < MAX_PERMISSION_CHANGES;
    }

    if (isWorthIt) this.finish();
    return isWorthIt;
  }

  /** Lets the servers forget the result. A write that was given up is finished too. */
  finish(): void {
    this.#session?.finish(this.#number);
    this.#session = undefined;
  }
}
