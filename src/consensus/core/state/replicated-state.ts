/** The complete state of a consensus group: named state machines ("parts") and client sessions. */

import { describeThrown, MeshError } from '../../../../protocols/errors.ts'
import { type Command, decodeCommand } from './command.ts'
import { failure, restoreOutcome, type StoredOutcome, storeOutcome, success } from './outcome.ts'
import { Sequences } from './sequences.ts'
import { type ClientSession, SESSION_WINDOW } from './session.ts'
import { ClientSessions } from './sessions.ts'
import { framesOf, join, type PartState, statesOf } from './snapshot.ts'
import type { ApplyContext, Outcome, Part, StateMachine } from './types.ts'
import { malformed } from './validation.ts'

/** The built-in part. */
const SESSIONS = 'sessions'

/** The application's part. */
export const MACHINE = 'machine'

export type Applied = Pick<Command, 'part' | 'body'>

/**
 * Sessions ensure that a command logged twice is applied once. Replicas of one version that applied the same entries
 * produce identical snapshots, regardless of when each was restored.
 *
 * All replicas must have the same parts. Applying never throws: every command has an outcome.
 */
export class ReplicatedState {
  readonly #parts: ReadonlyMap<string, Part>
  readonly #sessions = new ClientSessions()
  #applied: Applied | undefined
  #resultBytes = 0

  /** Throws `ERR_CONFIG` if a part is named 'sessions'. */
  constructor(parts: Readonly<Record<string, Part>>) {
    if (Object.hasOwn(parts, SESSIONS)) throw new MeshError('ERR_CONFIG', `The part name '${SESSIONS}' is reserved.`)
    this.#parts = new Map(Object.entries(parts).sort(([a], [b]) => (a < b ? -1 : 1)))
  }

  /** The command executed by the last `apply`. Undefined if it was a duplicate or was not executed. */
  get applied(): Applied | undefined {
    return this.#applied
  }

  /** The encoded size of the application's result in the last `apply`, if it was structured. */
  get resultBytes(): number {
    return this.#resultBytes
  }

  /** Does not retain `data`. */
  apply(data: Uint8Array, at: ApplyContext): Outcome {
    this.#applied = undefined
    this.#resultBytes = 0
    let command: Command
    try {
      command = decodeCommand(data)
    } catch (error) {
      return failure(error)
    }
    return command.session === 0 ? this.#perform(command, at) : this.#once(command, at)
  }

  /** A malformed command stores nothing. */
  addsData(data: Uint8Array): boolean {
    try {
      const { part, body } = decodeCommand(data)
      return this.#parts.get(part)?.addsData?.(body) === true
    } catch {
      return false
    }
  }

  /** Throws what the part throws, or `ERR_MALFORMED` for an unknown part. */
  query(part: string, question: unknown): unknown {
    return this.#part(part).query(question)
  }

  /**
   * Takes a shallow copy now and encodes it lazily, unaffected by later commands. The call or the iteration throws
   * `ERR_UNREPRESENTABLE` if a part's state cannot be encoded.
   */
  capture(): Iterable<Uint8Array> {
    const states: PartState[] = [[SESSIONS, this.#sessions.toData()]]
    for (const [name, machine] of this.#parts) states.push([name, machine.snapshot()])
    return framesOf(states)
  }

  /** Moves sequence numbers past those of lost entries. All other counters are log indexes and need no change. */
  recover(recoveryIndex: number): void {
    for (const part of this.#parts.values()) if (part instanceof Sequences) part.skipTo(recoveryIndex)
  }

  /** Like `capture`, but encodes everything at once. */
  snapshot(): Uint8Array {
    return join(this.capture())
  }

  /** Replaces the whole state. After `ERR_CORRUPT` the state is unusable. */
  restore(bytes: Uint8Array): void {
    try {
      const [sessions, ...parts] = statesOf(bytes)
      if (sessions?.[0] !== SESSIONS) throw malformed('a snapshot without sessions')
      this.#sessions.restore(sessions[1])
      this.#restoreParts(parts)
    } catch (cause) {
      throw new MeshError('ERR_CORRUPT', `The snapshot cannot be restored: ${describeThrown(cause)}`, { cause })
    }
  }

  #restoreParts(parts: readonly PartState[]): void {
    const names = [...this.#parts.keys()]
    const given = parts.map(([name]) => name)
    if (given.length !== names.length || given.some((name, i) => name !== names[i])) {
      throw malformed(`the snapshot has the parts ${given.join()} instead of ${names.join()}`)
    }
    for (const [name, state] of parts) this.#parts.get(name)!.restore(state)
  }

  #once(command: Command, at: ApplyContext): Outcome {
    const session = this.#sessions.use(command.session, at.index)
    if (session === undefined) return EXPIRED
    session.forgetBelow(command.oldest)
    if (command.number < session.oldest) return SETTLED
    if (command.number - session.oldest >= SESSION_WINDOW) return BEYOND_WINDOW
    const kept = session.outcome(command.number)
    return kept === undefined ? this.#first(session, command, at) : restoreOutcome(kept)
  }

  #first(session: ClientSession, command: Command, at: ApplyContext): Outcome {
    let outcome = this.#perform(command, at)
    let kept: StoredOutcome
    try {
      kept = storeOutcome(outcome)
    } catch (error) {
      kept = outcome = failure(error)
    }
    session.keep(command.number, kept)
    if (command.part !== MACHINE || !(kept instanceof Uint8Array)) return outcome
    this.#resultBytes = kept.byteLength
    // The application's result may be part of its state, which later commands change before the result is sent.
    return restoreOutcome(kept)
  }

  #perform(command: Command, at: ApplyContext): Outcome {
    const { session, part, body } = command
    this.#applied = command
    try {
      if (part !== SESSIONS) return success(this.#part(part).apply(body, at))
      if (session !== 0) throw malformed('a session cannot be opened inside another')
      return success(this.#sessions.apply(body, at))
    } catch (error) {
      return failure(error)
    }
  }

  #part(name: string): StateMachine {
    const part = this.#parts.get(name)
    if (part === undefined) throw malformed(`there is no part '${name}'`)
    return part
  }
}

/** Extracts one part's state from a snapshot. Throws `ERR_MALFORMED` for an unknown part. */
export function partOfSnapshot(snapshot: Uint8Array, name: string): unknown {
  const part = statesOf(snapshot).find(([its]) => its === name)
  if (part === undefined) throw malformed(`there is no part '${name}'`)
  return part[1]
}

function refusal(code: 'ERR_SESSION_EXPIRED' | 'ERR_SETTLED' | 'ERR_LIMIT', message: string): Outcome {
  return failure(new MeshError(code, message))
}

/** This copy was not applied, but an earlier one may have been. */
const EXPIRED = refusal('ERR_SESSION_EXPIRED', 'The client session is unknown or has expired.')
const SETTLED = refusal('ERR_SETTLED', 'The client session has already settled this command.')
/** Not stored, so the number can be retried once the window advances. */
const BEYOND_WINDOW = refusal('ERR_LIMIT', `A client session can have at most ${SESSION_WINDOW} commands in flight.`)
