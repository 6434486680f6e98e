/** Sends this node's proposals within a client session. */

import type { Done, ProposeValue } from '../../../protocols/consensus/messages.ts'
import { unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { MAX_COMMAND_BYTES } from '../../../protocols/raft/constants.ts'
import { encodeCommand } from '../core/state/command.ts'
import type { PendingRequest, PendingRequestOwner } from './pending-request.ts'
import { SessionNumbers } from './session-numbers.ts'
import type { ProposalReply, Urgency } from './types.ts'

/** A pending command. */
export interface Proposal {
  readonly part: string
  /** A private copy. */
  readonly body: unknown
  readonly urgency?: Urgency | undefined
  resolve(asked: ProposalReply): void
  reject(error: unknown): void
  settled: boolean
  ask: PendingRequest | undefined
}

/** A proposal with its session number. */
interface Sent {
  readonly session: SessionNumbers
  readonly number: number
  readonly proposal: Proposal
}

export interface ClientProposalsComponents {
  /** Returns a new nonce, which makes opening a session idempotent. */
  nonce(): string
  /** Sends a command to the leader and reports the outcome to `owner`. Throws `ERR_QUEUE_FULL`. */
  propose(command: Uint8Array, owner: PendingRequestOwner): PendingRequest
}

/** Limit on proposals waiting for a session or for window space. */
const MAX_QUEUED = 16_384

/** Numbers each command, so that it is applied once however often it is sent (thesis 6.3). */
export class ClientProposals {
  readonly #components: ClientProposalsComponents
  #session: SessionNumbers | undefined
  #opening: PendingRequest | undefined
  #nonce: string | undefined
  /** The peer that answered last. */
  #leader: string | undefined
  #waiting: Proposal[] = []
  /** Abandoned proposals since the queue was last compacted. */
  #dropped = 0

  constructor(components: ClientProposalsComponents) {
    this.#components = components
  }

  /** Throws `ERR_QUEUE_FULL` or `ERR_UNREPRESENTABLE`. */
  propose(proposal: Proposal): void {
    if (this.#session !== undefined && this.#waiting.length === 0 && this.#send(this.#session, proposal)) return
    if (proposal.urgency === 'renewal') {
      this.#sendWithoutSession(proposal)
      return
    }
    if (this.#waiting.length >= MAX_QUEUED) {
      throw new MeshError('ERR_QUEUE_FULL', `${MAX_QUEUED} proposals are already queued. Wait for some to complete.`)
    }
    this.#open()
    this.#waiting.push(proposal)
  }

  /** The caller of a proposal gave up. */
  dropped(): void {
    // Without a leader, abandoned proposals would fill the queue.
    if (2 * ++this.#dropped < this.#waiting.length) return
    this.#dropped = 0
    this.#waiting = this.#waiting.filter(({ settled }) => !settled)
    if (this.#waiting.length === 0)
      this.#opening?.reject(new MeshError('ERR_ABORTED', 'no proposal is waiting for the session'))
  }

  /**
   * The link to a peer has closed. If it was the leader, the group may come back from a backup in which the session is
   * unknown or its id is given to another client. Later proposals therefore use a new session. Returns whether they do.
   */
  lost(peer: string): boolean {
    if (peer !== this.#leader) return false
    this.#leader = this.#session = undefined
    return true
  }

  close(error: Error): void {
    for (const proposal of this.#waiting.splice(0)) proposal.reject(error)
  }

  #open(): void {
    if (this.#session !== undefined || this.#opening !== undefined) return
    this.#nonce ??= this.#components.nonce()
    const body = { open: this.#nonce }
    const command = encodeCommand({ session: 0, number: 0, oldest: 0, part: 'sessions', body })
    this.#opening = this.#components.propose(command, {
      answered: (ask, answer) => {
        this.#leader = ask.peer
        this.#opening = undefined
        this.#nonce = undefined
        const [ok, value, message] = outcomeOf(answer)
        if (!ok) this.close(meshErrorOf(value, message))
        else if (typeof value === 'number') this.#session = new SessionNumbers(value)
        else this.close(new MeshError('ERR_MALFORMED', 'the session ID is not a number'))
        this.#pump()
      },
      failed: (_, error) => {
        this.#opening = undefined
        // Without a session, no proposal can succeed.
        if ((error as MeshError).code === 'ERR_FORBIDDEN') this.close(error as MeshError)
      }
    })
    this.#opening.urgency = 'session'
  }

  #pump(): void {
    const session = this.#session
    if (session === undefined) {
      if (this.#waiting.length > 0) this.#open()
      return
    }
    const waiting = this.#waiting
    let gone = 0
    for (; gone < waiting.length; gone++) {
      const proposal = waiting[gone]!
      if (proposal.settled) continue
      try {
        if (!this.#send(session, proposal)) break
      } catch (error) {
        proposal.reject(error)
      }
    }
    waiting.splice(0, gone)
  }

  /** Returns false if the window is full. */
  #send(session: SessionNumbers, proposal: Proposal): boolean {
    const number = session.take()
    if (number === undefined) return false
    const { part, body } = proposal
    try {
      const command = encodeCommand({ session: session.session, number, oldest: session.oldest, part, body })
      checkSize(command)
      const ask = this.#components.propose(command, this.#ownerOf({ session, number, proposal }))
      ask.urgency = proposal.urgency
      proposal.ask = ask
    } catch (error) {
      session.settle(number)
      throw error
    }
    return true
  }

  /** A renewal cannot wait for a session or its window, and does no harm if it is applied twice. */
  #sendWithoutSession(proposal: Proposal): void {
    const { part, body, urgency } = proposal
    proposal.ask = this.#components.propose(encodeCommand({ session: 0, number: 0, oldest: 0, part, body }), {
      answered: ({ firstSentAt }, answer) => {
        const [ok, value, message] = outcomeOf(answer)
        if (ok) proposal.resolve({ id: '0.0', index: answer.index, term: answer.term, value, sentAt: firstSentAt! })
        else proposal.reject(meshErrorOf(value, message))
      },
      failed: (_, error) => proposal.reject(error)
    })
    proposal.ask.urgency = urgency
  }

  #ownerOf(sent: Sent): PendingRequestOwner {
    return {
      answered: (ask, answer) => {
        this.#leader = ask.peer
        this.#settle(sent)
        this.#answered(sent, ask, answer)
      },
      failed: (_, error) => {
        this.#settle(sent)
        sent.proposal.reject(error)
      }
    }
  }

  #settle({ session, number }: Sent): void {
    session.settle(number)
    if (this.#waiting.length > 0) this.#pump()
  }

  #answered({ session, number, proposal }: Sent, ask: PendingRequest, answer: Done): void {
    const [ok, value, message] = outcomeOf(answer)
    if (ok) {
      const { index, term } = answer
      proposal.resolve({ id: `${session.session}.${number}`, index, term, value, sentAt: ask.firstSentAt! })
    } else if (value === 'ERR_SESSION_EXPIRED') {
      if (this.#session === session) this.#session = undefined
      // A retry is safe only after a single attempt. An earlier one may have been applied before the session expired.
      if (ask.attempts === 1) this.#retry(proposal)
      else proposal.reject(meshErrorOf(value, message))
    } else {
      proposal.reject(meshErrorOf(value, message))
    }
  }

  #retry(proposal: Proposal): void {
    if (proposal.settled) return
    this.#waiting.push(proposal)
    this.#pump()
  }
}

/** Fails early, since the leader would refuse it. */
function checkSize({ byteLength }: Uint8Array): void {
  if (byteLength <= MAX_COMMAND_BYTES) return
  throw new MeshError(
    'ERR_MESSAGE_TOO_LARGE',
    `The command has ${byteLength} bytes; the limit is ${MAX_COMMAND_BYTES}.`
  )
}

function outcomeOf({ value }: Done): [true, unknown, undefined] | [false, string, string] {
  let outcome: ProposeValue
  try {
    outcome = unpack(value) as ProposeValue
  } catch {
    return MALFORMED
  }
  if (Array.isArray(outcome) && outcome[0] === true) return [true, outcome[1], undefined]
  if (Array.isArray(outcome) && typeof outcome[1] === 'string') return [false, outcome[1], String(outcome[2])]
  return MALFORMED
}

const MALFORMED: [false, string, string] = [false, 'ERR_MALFORMED', 'the leader returned a malformed outcome']
