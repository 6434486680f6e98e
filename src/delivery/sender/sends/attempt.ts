/** One transmission of a message to one worker. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { RunState } from '../../../../protocols/jobs/messages.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { SendPath } from '../../../messaging/outgoing/receipt.ts'
import type { Tracked } from '../../../messaging/point-to-point/link-state.ts'
import type { Transmission } from '../../../messaging/transmission.ts'
import type { Member } from '../../../routing/core/target-group.ts'
import type { OutboxEntry } from '../../core/outbox.ts'

/** Receives the reports and the result of an attempt. */
export interface AttemptListener<S extends Attempted> {
  /** A handler on this node waits for the returned promise. */
  progress(attempt: Attempt<S>, running: boolean): Promise<unknown> | undefined
  acknowledged(attempt: Attempt<S>, duplicate: boolean): void
  /** `delay` is the retry delay that the handler asked for, in ms. */
  failed(attempt: Attempt<S>, error: unknown, delay: number | undefined): void
}

/** Decides whether an attempt ends because its worker is unreachable. */
export interface FailoverPolicy<S extends Attempted> {
  shouldMove(attempt: Attempt<S>, isUnsent: boolean): boolean
}

interface Attempted {
  readonly template: Template
  readonly cancelled: boolean
  readonly state: OutboxEntry['state']
}

export class Attempt<S extends Attempted> implements Tracked {
  readonly send: S
  readonly member: Member
  readonly suspect: boolean
  /** The worker's order mark before this attempt. */
  readonly previousMark: number
  /** When it began, in monotonic ms. */
  readonly began: number
  run: RunState = 'unsent'
  /** Set if it ended without an answer: by a closed connection, or after a period of silence. */
  loss: 'closed' | 'silent' | undefined
  /** If it has waited for its worker until `limits.resumeTimeout`: when that wait began, in monotonic ms. */
  strandedAt: number | undefined
  /** Its result has been reported to the router. */
  ended = false
  /** It counts towards the sender's concurrency limit. */
  isLimited = true
  way: SendPath
  transmission: Transmission | undefined
  readonly #listener: AttemptListener<S>
  readonly #failover: FailoverPolicy<S>

  constructor(
    send: S,
    member: Member,
    suspect: boolean,
    previousMark: number,
    began: number,
    listener: AttemptListener<S>,
    failover: FailoverPolicy<S>
  ) {
    this.send = send
    this.member = member
    this.suspect = suspect
    this.previousMark = previousMark
    this.began = began
    this.#listener = listener
    this.#failover = failover
  }

  get peer(): string {
    return this.member.target.locality.peer
  }

  get timeout(): number {
    return this.send.template.timeout
  }

  get exclusive(): boolean {
    return this.send.template.delivery === 'exactly-once'
  }

  get cancelled(): boolean {
    return this.send.cancelled
  }

  get running(): boolean {
    return this.run === 'running'
  }

  shouldMove(isUnsent: boolean): boolean {
    return this.#failover.shouldMove(this, isUnsent)
  }

  progress(running: boolean): Promise<unknown> | undefined {
    this.run = running ? 'running' : 'stopped'
    return this.#listener.progress(this, running)
  }

  acknowledged(): void {
    this.#listener.acknowledged(this, false)
  }

  /** Saves the retry, unless that has begun. Its own result then settles the message. */
  acknowledgedLate(): void {
    if (this.send.state === 'delayed') this.acknowledged()
  }

  recognised(): void {
    this.#listener.acknowledged(this, true)
  }

  failed(error: unknown, delay: number | undefined): void {
    this.#listener.failed(this, error, delay)
  }

  /** The worker's answer that the message is a duplicate could not be confirmed. */
  unverified(error: MeshError): void {
    if (error.code === 'ERR_FENCED') this.failed(error, undefined)
    else this.lost(error, 'sent', false)
  }

  lost(error: unknown, run: RunState, silent: boolean): void {
    if (this.run !== 'running' && this.run !== 'stopped') this.run = run
    this.loss = silent ? 'silent' : 'closed'
    this.failed(error, undefined)
  }
}
