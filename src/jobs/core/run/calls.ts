/** The tree of a run's calls, and their states. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { Value } from '../../../../protocols/replicated-jobs/messages.ts'
import type { RetryPlan } from '../retry-plan.ts'
import type { Entry } from './journal.ts'
import { Order, type Turn } from './order.ts'
import type { CallSpec, KeptParts, Meter, WaitSpec } from './ports.ts'
import { ScopeHistory, type Stage } from './scope-history.ts'

/** A step that has run this long outside its nested calls may have paid for something, so a drain lets it finish. */
const OWN_WORK_MS = 100
/** The duration of a call varies by this much anyway, because its outcome travels to the voters. */
const JITTER_MS = 50

export type CallState = 'admitting' | 'executing' | 'waiting' | 'saving' | 'queued' | 'delivered' | 'dropped'

/** What a call can await, and its state meanwhile. */
const STATES = {
  /** The lookup of its stored outcome. */
  admission: 'admitting',
  /** The time that a handover took from the other calls, before its stored error. */
  'head-start': 'admitting',
  /** A quicker answer with the leader's time, which fixes its deadline. */
  clock: 'waiting',
  /** The call that has the request of a stored one, or that confirms a match. */
  match: 'admitting',
  siblings: 'admitting',
  slot: 'admitting',
  /** The voters' copy of the errors and races that may have led to it. */
  decisions: 'admitting',
  /** The leader's answer about its estimate. */
  grant: 'admitting',
  function: 'executing',
  submission: 'executing',
  /** Another call with the data of the stored child or step that has its number. */
  twin: 'waiting',
  /** Proof that the replay is still on the job's path. */
  path: 'waiting',
  /** A stored call that is late, which may have caused it. */
  hold: 'waiting',
  /** The rest of the replay, because the replay's timing may have caused it. */
  'catch-up': 'waiting',
  /** The next replay. */
  restart: 'waiting',
  /** The start of the undo, because a replay runs no step. */
  undo: 'waiting',
  quota: 'waiting',
  /** The end of the job's retry delay, or of its own. */
  'job-retry': 'waiting',
  retry: 'waiting',
  /** The end of the nested calls of its failed function. */
  nested: 'waiting',
  /** Its deadline or notification. */
  event: 'waiting',
  /** For a child that ended before this attempt: the waits, and then the children, that ended before it. */
  'earlier-waits': 'waiting',
  'earlier-children': 'waiting',
  child: 'waiting',
  /** The next worker. */
  move: 'waiting',
  /** The end of the run. */
  end: 'waiting',
  voters: 'saving',
  /** The original duration of its stored error. */
  duration: 'saving',
  turn: 'queued',
  /** The run's slot, without which its caller must not continue. */
  exit: 'queued'
} as const satisfies Record<string, CallState>

export type Awaited = keyof typeof STATES

/** What a call awaits in the state `waiting`. */
type AwaitedIdly = { [A in Awaited]: (typeof STATES)[A] extends 'waiting' ? A : never }[Awaited]

export type Result = { readonly value: unknown } | { readonly error: unknown }

/** Why a run or a call was ended. */
export interface Abort {
  /**
   * `finished`: the handler has ended the attempt. `left`: the run has given the job up, which continues in another.
   * `stopped`: the worker's stop has cut it short. `undone`: its undo is over.
   * `restarted`: it was a slow replay, and another follows. `aborted`: anything else.
   */
  readonly kind: 'finished' | 'left' | 'stopped' | 'undone' | 'restarted' | 'aborted'
  readonly error: MeshError
}

/** A caller has stopped waiting for a step or child. */
export interface Cancellation {
  readonly call: Call
  /** The caller had made this many calls, and had the outcomes below the position `seen`. */
  readonly ordinal: number
  readonly seen: number
  readonly isCrossed: boolean
  /** It is no reaction to an outcome. */
  readonly isTimed: boolean
}

/** One call of `ctx.step()`, `ctx.child()` or a wait, from its start until its caller has the outcome. */
export class Call {
  readonly spec: CallSpec
  readonly kind: 'step' | 'child' | 'wait'
  readonly wait: WaitSpec | undefined
  /** Identifies a child's agent, type and data, or a step's inputs. */
  digest: Uint8Array | undefined
  /** For a child: the same, with the tenant and key that its options set. Only the child's note stores it. */
  identity: Uint8Array | undefined

  state: CallState = 'admitting'
  awaits: Awaited | undefined
  /** A `void` call's function has seen the end of the attempt. A call has `lost` if its handler succeeded without it. */
  standing: 'counts' | 'void' | 'lost' = 'counts'
  abort: Abort | undefined
  /** Set once its model call is stopped. It then gets this error, unless it is stored or running. */
  stopped: { readonly error: unknown } | undefined
  /** It is among the active calls of its tree. */
  isCounted = false

  scope!: Scope
  /** The step whose function made the call, and the scope of the calls within this one. */
  outer: Call | undefined
  inner: Scope | undefined
  /** The open calls within it, other than waits that it does not await. */
  blockers: Set<Call> | undefined

  /** The state of its scope when it began, and that time in monotonic ms. */
  seen = 0
  groupSeen = 0
  ordinal = 0
  round = 0
  stage: Stage | undefined
  beganAt = 0
  /** How long its caller had been without a call or an outcome by then. */
  gapMs = 0
  /** The end of the journal when it was looked up. */
  firstPosition = 0
  /** A timer or other I/O may have triggered it, so a replay could make it in another order. */
  dependsOnTiming = false
  /** Set if it may have beaten an open call: how long a replay may need to get here. */
  racedMs: number | undefined
  /** The call whose outcome came directly before it. */
  follows: Call | undefined
  key = ''
  idempotencyKey = ''

  /** When the current call of its function began. */
  startedAt = 0
  /** How long that has run without blockers, and when the current such period began. */
  ownMs = 0
  ownSince = 0
  meter: Meter | undefined
  /** Its progress so far, unless there is none or too much to store, and the size of that. */
  parts: KeptParts | undefined
  partBytes = 0
  /** For a unit: the parts that its next nested outcome has to store. */
  looseParts: { step: string; value: Value }[] | undefined
  /** The number of parts that its function has reported outside nested steps. */
  ownParts = 0
  /** How often its function has failed, and when it is called again in ms since 1970, or 0. */
  failures = 0
  retryAt = 0
  /** It waits for its own retry after progress, which only a new attempt makes clients discard. */
  needsAttempt = false
  /** For a child, once the voters have it: when it ended before this attempt, or 0. */
  finishedAt: number | undefined

  /** What its function or child has produced in this attempt. */
  result: Result | undefined
  outcome: Entry | undefined
  /** The decoded value of the stored entry that its unit has previewed. */
  preview: { readonly entry: Entry; readonly value: unknown } | undefined
  /** Whether `outcome` was looked up or has just been added. */
  source: 'stored' | 'new' = 'new'
  /** The position that it needs the voters to have. */
  needs = -1
  readonly turns: Turn<Call>[] = []
  /** For an outer step that has failed: see `RetryPlan`. */
  conflict: RetryPlan['conflict']

  constructor(spec: CallSpec, kind: Call['kind'], wait?: WaitSpec) {
    this.spec = spec
    this.kind = kind
    this.wait = wait
    this.digest = spec.inputs
  }

  get isOpen(): boolean {
    return this.awaits !== undefined
  }

  /** Its outer step had ended, so it joins the handler's scope, although a replay does not make it. */
  get isOrphan(): boolean {
    return this.outer === undefined && this.spec.outer!.outer !== undefined
  }

  /** The calls of a unit have names that do not depend on their order, so a replay need not keep it. */
  get isInUnit(): boolean {
    return this.outer?.spec.unit !== undefined
  }

  get isRunning(): boolean {
    return this.awaits === 'function'
  }

  get isBlocked(): boolean {
    return this.blockers !== undefined && this.blockers.size > 0
  }

  /** A lost child still has to reach the voters. */
  get isActive(): boolean {
    if (!this.isOpen || this.state === 'waiting' || this.awaits === 'turn' || this.isBlocked) return false
    return this.standing !== 'lost' || (this.kind === 'child' && this.outcome === undefined)
  }

  /** Whether it, or an outer step, would repeat paid work in another attempt. */
  hasOwnWork(now: number): boolean {
    if (this.standing === 'void' || this.outcome !== undefined || this.state === 'waiting') return false
    const ms = this.ownMs + (this.isRunning && !this.isBlocked ? now - this.ownSince : 0)
    // A unit pays only through its nested steps.
    return (ms >= OWN_WORK_MS && this.spec.unit === undefined) || this.outer?.hasOwnWork(now) === true
  }

  /**
   * Whether its stored outcome is taking longer than the call once did, so that a plain timeout around it could expire. A
   * race that the call has entered directly keeps its winner anyway.
   */
  isLate(now: number): boolean {
    return (
      this.source === 'stored' && now > this.beganAt + this.outcome!.ms + JITTER_MS && !this.spec.interest?.isOnlyRaced
    )
  }

  /** Whether an outer step has an estimate, or may have been given one. */
  get isWithinEstimate(): boolean {
    return (
      this.outer !== undefined &&
      ((this.outer.spec.uses ?? this.outer.meter) !== undefined || this.outer.isWithinEstimate)
    )
  }

  isWithin(other: Call): boolean {
    return this.outer === other || this.outer?.isWithin(other) === true
  }

  /** Makes it and its outer steps void. */
  makeVoid(): void {
    if (this.standing === 'counts') this.standing = 'void'
    this.outer?.makeVoid()
  }

  /** Forgets the failed call of its function. Its nested calls have closed. */
  restart(): void {
    this.inner = this.meter = this.conflict = this.result = undefined
    for (let at = this.outer; at !== undefined && this.parts !== undefined; at = at.outer)
      at.parts = at.parts?.without(this.parts)
    this.parts = undefined
    this.partBytes = this.ownParts = this.ownMs = 0
  }
}

/** The calls of one caller: the handler itself, or one call of an outer step's function. */
export class Scope extends ScopeHistory {
  readonly order: Order<Call> = new Order()
  /** The name of the outer step. */
  readonly name: string
  /** Oldest first. Waits are apart, because the loser of a race may stay open for good. */
  readonly open: Set<Call> = new Set()
  readonly waits: Set<Call> = new Set()
  /** When its caller began or made its first call, and when the call with its latest outcome began. */
  beganAt: number
  lastBeganAt = 0
  /** When its caller began, or last made a call or got an outcome. */
  activeAt: number
  /** The highest position among the outcomes of its calls. */
  lastPosition = -1
  /** A replay need not wait for any stored error below this position. */
  errorsUpTo = 0

  /** The call with the latest outcome, until the caller makes its next call. */
  last: Call | undefined
  /** The call within which the attempt was ended. The retry counts it as open, even if its function has returned since. */
  endedBy: Call | undefined
  /** The unit with the caller's latest outcome, until it begins another. */
  lastUnit: Call | undefined
  /** The last round of its order whose calls were compared with the journal. */
  comparedRound = -1
  /** A caller outside this node has ended before it had its latest outcome. */
  hasCrossed = false

  constructor(name: string, now: number, activeAt: number = now) {
    super()
    this.name = name
    this.beganAt = now
    this.activeAt = activeAt
  }

  /** Whether the caller is reacting to this outcome. */
  isAnswering({ position }: Entry): boolean {
    return this.order.phase === 'releasing' && this.seen === position + 1
  }

  /** The entry for which a hold has waited so long that one of the caller's timers could have expired. */
  overdueHold(now: number): Entry | undefined {
    const { order, open, waits } = this
    if (order.held === undefined) return undefined
    return order.isOverdue(now) || [...open, ...waits].some((call) => call.isLate(now)) ? order.held.entry : undefined
  }

  /** The error of a stream that the SDK's helpers have kept from the caller, which must not go on as if it were complete. */
  get swallowed(): Result | undefined {
    return this.lastUnit?.spec.unit?.isErrorSwallowed ? this.lastUnit.result : undefined
  }

  get oldest(): Call | undefined {
    return this.open.size === 0 ? undefined : this.open.values().next().value
  }

  /** The call that a timer may have beaten in a race: the oldest open call, or else the oldest open wait. */
  get raceCandidate(): Call | undefined {
    return this.oldest ?? (this.waits.size === 0 ? undefined : this.waits.values().next().value)
  }
}

/** Without an *active* call, a run loses nothing by ending, moving or giving up its slot. */
export class CallTree {
  readonly root: Scope
  /** The number of active calls. */
  active = 0
  readonly #open = new Map<CallSpec | undefined, Call>()
  /** How many of the `waiting` calls await each thing. */
  #waiting: Map<Awaited, number> | undefined

  constructor(now: number) {
    this.root = new Scope('', now)
  }

  get size(): number {
    return this.#open.size
  }

  /** The open calls, oldest first. */
  all(): MapIterator<Call> {
    return this.#open.values()
  }

  get(spec: CallSpec | undefined): Call | undefined {
    return this.#open.get(spec)
  }

  someRun(): boolean {
    return this.all().some(({ isRunning }) => isRunning)
  }

  someAwait(awaited: AwaitedIdly): boolean {
    return (this.#waiting?.get(awaited) ?? 0) > 0
  }

  /** The calls that await this now. One that goes on meanwhile is left out. */
  *awaiting(awaited: Awaited): Iterable<Call> {
    for (const call of [...this.all().filter(({ awaits }) => awaits === awaited)])
      if (call.awaits === awaited) yield call
  }

  /** `roundTripMs` is the time that the caller may have taken for the call without doing any work. */
  open(call: Call, now: number, roundTripMs: number): void {
    this.#open.set(call.spec, call)
    if (!call.spec.forgetsErrors) (call.kind === 'wait' ? call.scope.waits : call.scope.open).add(call)
    this.blockOuter(call, true, now, roundTripMs)
    this.set(call, 'admission')
  }

  set(call: Call, awaited: Awaited): void {
    this.#count(call, -1)
    call.awaits = awaited
    call.state = STATES[awaited]
    this.#count(call, 1)
    this.update(call)
  }

  close(call: Call, state: 'delivered' | 'dropped', now: number): void {
    this.#count(call, -1)
    this.#open.delete(call.spec)
    ;(call.kind === 'wait' ? call.scope.waits : call.scope.open).delete(call)
    call.awaits = undefined
    call.state = state
    call.turns.length = 0
    this.blockOuter(call, false, now, 0)
    this.update(call)
  }

  /** Sets whether the call is among the `blockers` of its outer step. */
  blockOuter(call: Call, blocks: boolean, now: number, roundTripMs: number): void {
    const { outer } = call
    if (outer === undefined) return
    const blockers = (outer.blockers ??= new Set())
    if (blocks && blockers.size === 0) outer.ownMs += Math.max(0, now - outer.ownSince - roundTripMs)
    if (blocks) blockers.add(call)
    else if (blockers.delete(call) && blockers.size === 0) outer.ownSince = now
    this.update(outer)
  }

  update(call: Call): void {
    if (call.isActive === call.isCounted) return
    call.isCounted = !call.isCounted
    this.active += call.isCounted ? 1 : -1
  }

  #count({ state, awaits }: Call, change: 1 | -1): void {
    if (state === 'waiting') (this.#waiting ??= new Map()).set(awaits!, (this.#waiting.get(awaits!) ?? 0) + change)
  }
}
