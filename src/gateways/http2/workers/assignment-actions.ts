/** Applies a worker's request to an assignment that this gateway holds. */

import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { MeshError, propertyOf, RemoteError } from '../../../../protocols/errors.ts'
import { parseCommands } from '../../../../protocols/http2/commands.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import {
  parseFailure,
  parsePostponement,
  parseStepError,
  type WorkerAnswer,
  type WorkerCall
} from '../../../../protocols/http2/jobs.ts'
import { fromPlain, toPlain } from '../../../../protocols/http2/plain.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery, parseTime } from '../../../../protocols/http2/query.ts'
import type { Steps } from '../../../agent/handlers/steps.ts'
import type { OpenWait } from '../../../messaging/call-interest.ts'
import { type Assignment, deliveryOf, PENDING, STORE_MS } from './assignment.ts'
import { childOptionsOf, dataMemberOf, membersOf } from './worker-values.ts'

export const GONE = 410
/** The status of a step or child that has failed. */
const FAILED = 409
const ACCEPTED: WorkerAnswer = { status: 204 }
/** For a step, 204 means that it has to run. */
const STEP_WAITS: WorkerAnswer = { status: 202 }
/** Even a request that does not want to wait needs time to fetch a stored notification. */
const MIN_WAIT_MS = 100
/** A job leaves its worker once it has only waited for about a second, so a short lease must not end the request sooner. */
const LEAVE_MS = 3_000

/** The last segment of `POST /jobs/{id}/…`. */
export type JobAction =
  | 'extend'
  | 'working'
  | 'parts'
  | 'progress'
  | 'reply'
  | 'fail'
  | 'postpone'
  | 'step'
  | 'store'
  | 'child'
  | 'sleep'
  | 'wait'
  | 'commands'
  | 'fetch'

export interface WorkerRequest extends WorkerCall {
  readonly action: JobAction
  readonly body: Uint8Array
  readonly limit: DecodeLimit
  /** Set if the request `isWait`. It aborts when the worker disconnects. */
  readonly signal?: AbortSignal | undefined
}

/** A step with `uses` may wait for them like a sleep. */
export function isWait(action: JobAction, path: string): boolean {
  if (action === 'step') return new URLSearchParams(path.replace(/^[^?]*/, '')).has('uses')
  return action === 'sleep' || action === 'wait'
}

export function refusal(error: unknown, status: number = problemOf(error).status, members?: object): WorkerAnswer {
  return { status, contentType: Media.problem, body: toPlainText({ ...problemOf(error), status, ...members }) }
}

export function gone(
  reason = 'The job has ended, has left to wait, was cancelled or has lost its lease.',
  members?: object
): WorkerAnswer {
  return refusal(new MeshError('ERR_SETTLED', reason), GONE, members)
}

/** Invariant: the status is 410 only once this gateway has nothing more to report, so another may take over. */
export async function applyRequest(assignment: Assignment, request: WorkerRequest): Promise<WorkerAnswer> {
  if (isTransferNotice(request) && assignment.transferAdvanced()) return ACCEPTED
  if (request.action === 'fetch' && assignment.description !== undefined && assignment.transferAdvanced())
    return { status: 200, contentType: Media.json, body: assignment.description }
  if (assignment.takeInterruption() === undefined) {
    const answer = await act(assignment, request).catch((error: unknown) => (isFenced(error) ? gone() : refusal(error)))
    if (answer !== undefined && (FINAL.has(request.action) || assignment.takeInterruption() === undefined))
      return answer
  }
  const hasSucceeded = await assignment.ended()
  if (hasSucceeded === PENDING) return refusal(unstored())
  if (request.action !== 'commands') return gone(assignment.takeInterruption())
  const undo = await assignment.lateUndos()
  // After 410 the router asks the leader, which is needless for a job that has succeeded.
  return hasSucceeded && undo.length === 0 ? ACCEPTED : gone(assignment.takeInterruption(), { undo })
}

function isTransferNotice({ action, path }: WorkerRequest): boolean {
  return action === 'extend' && parseQuery(path, PARAMETERS.extend, 'ignore').transfer === true
}

const FINAL: ReadonlySet<JobAction> = new Set(['reply', 'fail', 'postpone'])

/** Resolves with undefined if the assignment has moved or was cancelled before its reply was stored. */
async function act(assignment: Assignment, request: WorkerRequest): Promise<WorkerAnswer | undefined> {
  const { action, path, body, limit, wait, contentType, dataForm } = request
  const data = (): unknown => fromPlain({ 'content-type': contentType, 'ce-phoenixdata': dataForm }, body, limit)
  assignment.extend()
  switch (action) {
    case 'fetch':
      throw new MeshError('ERR_USAGE', 'Only a job that was too large for its channel can be fetched, until it starts.')
    case 'extend':
      assignment.keepWorker()
      // The answer is held back so that a cancellation reaches the worker at once.
      if (wait !== undefined) await assignment.hold(new Promise(() => {}), Math.min(wait, assignment.leaseMs / 3))
      return ACCEPTED
    case 'working':
      assignment.context.working()
      return ACCEPTED
    case 'parts':
    case 'progress': {
      const { index, step } = parseQuery(path, PARAMETERS.parts, 'ignore')
      // The step may have begun at another gateway.
      if (step && assignment.run !== undefined)
        known(await assignment.hold(assignment.steps.begin(step, true), STORE_MS))
      // Without an index the request cannot be repeated, so the part waits here if the voters are away.
      if ((await assignment[action === 'parts' ? 'part' : 'progress'](data(), index, step)) || index === undefined)
        return ACCEPTED
      throw unstored()
    }
    case 'step': {
      const { name, errors = false, uses } = parseQuery(path, PARAMETERS.step)
      const begun = assignment.steps.begin(required('name', name), errors, uses)
      const step = uses ? await holdWait(assignment, request, begun) : known(await assignment.hold(begun, STORE_MS))
      if (step === PENDING) return STEP_WAITS
      if (typeof step === 'string') return { ...ACCEPTED, idempotencyKey: step }
      // A stored step repeats its progress. The worker will not ask for the step again if this gateway stops.
      if (!(await assignment.stored())) throw unstored()
      return 'error' in step ? errorAnswer(step.error) : valueAnswer(step.value)
    }
    case 'store': {
      const { name, failed, used } = parseQuery(path, PARAMETERS.store)
      const outcome = failed ? { error: assignment.classified(parseStepError(body, limit)) } : { value: data() }
      known(await assignment.hold(assignment.steps.store(required('name', name), outcome, used), STORE_MS))
      return ACCEPTED
    }
    case 'commands':
      return commands(assignment, request)
    case 'child':
      return child(assignment, request, data())
    case 'sleep': {
      const { name, ms, until } = parseQuery(path, PARAMETERS.sleep)
      if ((ms === undefined) === (until === undefined))
        throw new MeshError('ERR_USAGE', 'A sleep needs either the query parameter "ms" or "until".')
      const end = ms ?? parseTime(until!, 'until')
      return waitAnswer(assignment, request, required('name', name), (steps) => steps.sleep(name!, end))
    }
    case 'wait': {
      const { name, for: given, timeout } = parseQuery(path, PARAMETERS.wait)
      const names = required('for', given)
      return waitAnswer(assignment, request, required('name', name), (steps) =>
        steps.waitFor(names, { timeout }, {}, name)
      )
    }
    case 'reply':
      assignment.reply(data())
      return known(await assignment.ended()) ? ACCEPTED : undefined
    case 'fail':
    case 'postpone':
      if (action === 'fail') assignment.fail(parseFailure(body, limit))
      else assignment.postpone(parsePostponement(body, limit))
      known(await assignment.ended())
      return ACCEPTED
    default:
      // Only a faulty gateway forwards an unknown action.
      action satisfies never
      return gone()
  }
}

async function commands(assignment: Assignment, { body, limit, wait }: WorkerRequest): Promise<WorkerAnswer> {
  const { channel } = assignment
  if (channel === undefined)
    throw new MeshError('ERR_USAGE', 'Only a job from a pull with commands=true takes commands.')
  const request = parseCommands(body, limit)
  assignment.confirm()
  // The router then asks the leader, which names the holder or lets this gateway take the job over again.
  if (channel.isSuperseded(request)) return gone()
  const ms = Math.min(wait ?? STORE_MS, assignment.leaseMs / 3)
  if (channel.receive(request, body.length)) {
    if (request.leave === 'now') assignment.giveBack()
    const ready =
      request.push || request.more ? deliveryOf(assignment.context).job?.whenWritable() : channel.whenReadable()
    if (ready !== undefined) await assignment.hold(ready, ms)
  }
  // The events of a run that has just moved to another gateway must not reach the handler.
  await assignment.settled()
  return { status: 200, contentType: Media.json, body: channel.answer(request) }
}

async function child(assignment: Assignment, { path, wait }: WorkerRequest, data: unknown): Promise<WorkerAnswer> {
  const query = parseQuery(path, PARAMETERS.child)
  const { name, agent } = query
  const options = childOptionsOf(query)
  try {
    const done = assignment.inTrace(() =>
      assignment.steps.child(required('name', name), required('agent', agent), data, options)
    )
    const result = await assignment.hold(done, Math.min(wait ?? STORE_MS, assignment.leaseMs / 3))
    return result === PENDING ? ACCEPTED : valueAnswer(result)
  } catch (error) {
    // The usual status of a failed child's code could be a 5xx, which a worker would take for a fault of the gateway.
    const isCancelled = propertyOf(error, 'code') === 'ERR_ABORTED' && !isFenced(error)
    const isStored = problemOf(error).status >= 500 && assignment.steps.errorOf(name!) !== undefined
    if (error instanceof RemoteError || isCancelled || isStored)
      return failure(error, { child: propertyOf(error, 'child') })
    throw error
  }
}

/** A sleep ends like a wait that has timed out. */
async function waitAnswer(
  assignment: Assignment,
  request: WorkerRequest,
  name: string,
  open: (steps: Steps) => OpenWait
): Promise<WorkerAnswer> {
  const taken = await assignment.steps.wait(name, open, (outcome) => holdWait(assignment, request, outcome))
  if (taken === PENDING) return ACCEPTED
  if (taken === undefined) return valueAnswer({ timedOut: true })
  return valueAnswer({ timedOut: false, name: propertyOf(taken, 'name'), ...dataMemberOf(propertyOf(taken, 'data')) })
}

function holdWait<T>(assignment: Assignment, request: WorkerRequest, outcome: Promise<T>): Promise<T | typeof PENDING> {
  const ms = Math.max(MIN_WAIT_MS, Math.min(request.wait ?? STORE_MS, Math.max(assignment.leaseMs / 3, LEAVE_MS)))
  return assignment.holdPatiently(outcome, ms, request.signal!)
}

/** The leader has refused a step or child, because the job was cancelled or has moved. A child's error names its id. */
function isFenced(error: unknown): boolean {
  return error instanceof MeshError && error.code === 'ERR_ABORTED' && error.details?.['id'] === undefined
}

function known<T>(value: T | typeof PENDING): T {
  if (value === PENDING) throw unstored()
  return value
}

function unstored(): MeshError {
  return new MeshError('ERR_NO_QUORUM', 'The voters have not answered in time. Repeat the request.')
}

function valueAnswer(value: unknown): WorkerAnswer {
  const { headers, body } = toPlain(value)
  return { status: 200, contentType: String(headers['content-type']), body }
}

function errorAnswer(error: unknown): WorkerAnswer {
  return failure(error, { thrown: true, error: membersOf(error) })
}

function failure(error: unknown, members: object): WorkerAnswer {
  return refusal(error, FAILED, members)
}

function required<T>(name: string, value: T | undefined): T {
  if (value !== undefined) return value
  throw new MeshError('ERR_USAGE', `The query parameter "${name}" is missing.`)
}
