/** Sends new jobs to the leader, in batches. */

import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MAX_EXTRA_BYTES } from '../../../protocols/envelope/header/header-layout.ts'
import { msOf } from '../../../protocols/envelope/message/iso-time.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { sizeOf, writeBatch } from '../../../protocols/replicated-jobs/batch-codec.ts'
import { Admission, MAX_FLOWS, MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import type {
  Admissions,
  Call,
  ExistingJob,
  Submission,
  SubmitReply
} from '../../../protocols/replicated-jobs/messages.ts'
import { ATTEMPT_OVER } from '../../agent/work-item.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock } from '../../base/ports.ts'
import { SMALL_BYTES } from '../../consensus/paged/call-link.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'
import { type Submitted, Submitter } from '../../consensus/paged/submitter.ts'
import type { Schedule } from '../../delivery/sender/scheduled/scheduled-send.ts'
import type { SendOverrides } from '../../delivery/sender/sends/send-policy.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { Draft, type MessageBuilder } from '../../messaging/outgoing/message-builder.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import { EXISTING } from '../../messaging/step.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { ControlReply } from '../leader/job-control.ts'
import { encodeValue, timeOf } from '../values.ts'
import { type AwaitJob, JobReceipt } from './job-receipt.ts'

/** A call is closed at about this size. */
const CALL_BYTES = 120_000
/** The estimated size of a job without its data, and of a batch without its jobs. */
const JOB_BYTES = 64
const BATCH_BYTES = 512
const MAX_CALLS = 2
/** A larger job goes in a batch of its own, so that a refusal of its data affects no other. */
const ALONE_BYTES = 4_096

export interface SubmitterComponents {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'messageBytes' | 'outboxMessages'>
  readonly messageBuilder: MessageBuilder
  readonly client: LeaderClient<Call>
  readonly awaitJob: AwaitJob
}

/**
 * The unsettled sends with one agent, id and time. The leader cannot tell them from a repeated call, so the submitter
 * decides which one has stored the job.
 */
interface EqualSends {
  readonly key: string
  unsettled: number
  isStored: boolean
}

interface PendingJob extends Submitted {
  readonly attributes: AttributeSet
  readonly job: Submission
  /** Undefined for a generated id. */
  readonly equal: EqualSends | undefined
  /** A time stands for `RERUN_FAILED_BY`. */
  readonly rerun: boolean | number
  readonly resolve: (receipt: Receipt) => void
  /** The calls that have carried it. */
  sends: number
}

/** Invariant: jobs with a key reach the leader in order, because only one call with any is open at a time. */
export class JobSubmitter extends Submitter<Call, PendingJob> {
  readonly #components: SubmitterComponents
  readonly #draft = new Draft({ source: '-', type: '-' })
  readonly #equalSends = new Map<string, EqualSends>()
  #keyedCall: readonly PendingJob[] | undefined
  /** By target agent. */
  readonly #shares = new Shares()

  constructor(components: SubmitterComponents) {
    super(components.clock, components.client, MAX_CALLS)
    this.#components = components
  }

  submit(template: Template, data: unknown, overrides: SendOverrides | undefined, when?: Schedule): Promise<Receipt> {
    const { clock, limits } = this.#components
    const agent = template.attributes.routing!.target!
    this.checkRunning()
    if (!this.#shares.fits(limits.outboxMessages, agent)) {
      const summary = `${this.pending} replicated jobs are still on their way to the control plane.`
      throw new MeshError('ERR_QUEUE_FULL', `${summary} Await each send, or raise limits.outboxMessages.`)
    }
    const job = this.#compose(template, data, overrides, when)
    const { promise, resolve, reject } = Promise.withResolvers<Receipt>()
    const since = overrides?.timeout === undefined ? clock.monotonic() : Number.POSITIVE_INFINITY
    const { attributes } = template
    const equal = overrides?.id === undefined ? undefined : this.#addSend(agent, job)
    const rerun = overrides?.rerunFailedBy ?? overrides?.rerun === true
    const pending = { attributes, job, equal, rerun, resolve, reject, since, sends: 0, isQueued: true, gone: false }
    this.#shares.add(agent, 1)
    this.enqueue(pending)
    if (overrides?.timeout === undefined && overrides?.signal === undefined) return promise
    return withDeadline(promise, clock, overrides, () => this.errorOf(pending)).catch((error: unknown) => {
      this.fail(pending, error)
      throw error
    })
  }

  #addSend(agent: string, { id, time }: Submission): EqualSends {
    const key = `${time}/${agent.length}/${agent}${id}`
    let equal = this.#equalSends.get(key)
    if (equal === undefined) this.#equalSends.set(key, (equal = { key, unsettled: 0, isStored: false }))
    equal.unsettled++
    return equal
  }

  #compose(
    { attributes }: Template,
    value: unknown,
    overrides: SendOverrides | undefined,
    when: Schedule | undefined
  ): Submission {
    const { messageBuilder, limits } = this.#components
    const draft = this.#draft
    const { code, data } = encodeValue(value, 'job', limits.messageBytes)
    messageBuilder.stamp(draft, attributes, overrides)
    const { trace, ms } = draft
    const { time, ttl, key, note, parentJob: parent, terms } = overrides ?? {}
    if (note !== undefined && sizeOf({ data, note }) > limits.messageBytes) {
      const summary = `The task's input and its record have ${sizeOf({ data, note })} bytes together.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} Send less, or raise limits.messageBytes on all nodes.`)
    }
    const extensions = overrides?.extra?.extensions
    const serial = draft.extra?.serial
    const extra = (time ?? trace ?? extensions ?? serial) && {
      time,
      traceparent: trace?.traceparent,
      tracestate: trace?.tracestate,
      extensions,
      ...(serial && { serial })
    }
    if (extensions !== undefined && pack(extra).length > MAX_EXTRA_BYTES / 2)
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The extensions of a replicated job may take ${MAX_EXTRA_BYTES / 2} bytes.`
      )
    return {
      id: draft.idText,
      time: time === undefined ? Math.floor(ms) : timeOf(msOf(time)),
      delay: when !== undefined && 'delay' in when ? Math.ceil(when.delay) : 0,
      at: when !== undefined && 'at' in when ? Math.max(0, when.at) : 0,
      ttl: ttl === undefined ? undefined : Math.ceil(ttl),
      key,
      extra: extra ? { ...extra, extensions: extensions && { ...extensions } } : undefined,
      note,
      parent,
      terms,
      code,
      data
    }
  }

  protected nextCall(): PendingJob[] {
    let bytes = 0
    return this.takeWhile(({ job, attributes }, jobs) => {
      bytes += sizeOf(job) + JOB_BYTES + (job.terms?.tenant?.length ?? 0) + (job.terms?.budget ? BATCH_BYTES : 0)
      bytes += attributes === jobs.at(-1)?.attributes ? 0 : BATCH_BYTES
      if (jobs.length >= MAX_ITEMS || (bytes > CALL_BYTES && jobs.length > 0)) return false
      return job.key === undefined || (this.#keyedCall ??= jobs) === jobs
    })
  }

  protected override overtakers(unsettled: readonly PendingJob[]): PendingJob[] {
    const blocked = new Set<string>()
    let room = SMALL_BYTES
    return unsettled.filter((pending) => {
      const { job, isQueued } = pending
      const bytes = sizeOf(job) + JOB_BYTES + BATCH_BYTES
      const passes = isQueued && job.key === undefined && bytes <= room && !blocked.has(flowOf(pending))
      if (passes) room -= bytes
      else blocked.add(flowOf(pending))
      return passes
    })
  }

  /** A repeated job has the same id, so the leader stores it once. */
  protected async send(all: readonly PendingJob[]): Promise<void> {
    await this.repeat(all, async (jobs, progress) => {
      const batches = batchesOf(jobs)
      if (this.leader.hasTarget) for (const pending of jobs) pending.sends++
      const order = new Set(batches.map((batch) => flowOf(batch[0]!)))
      const body = encodeBatches(batches)
      const reply = (await this.leader.attempt({ op: 'submit' }, body, { progress, order })) as SubmitReply
      this.answeredAt = this.clock.monotonic()
      const existing = (reply[batches.length] as readonly ExistingJob[]).values()
      const reruns = batches.flatMap((batch, i) => this.#settleBatch(batch, reply[i] as Admissions, existing))
      if (reruns.length > 0) await Promise.all(reruns)
    })
    if (this.#keyedCall === all) this.#keyedCall = undefined
  }

  /** Returns the reruns that it has begun. */
  #settleBatch(
    batch: readonly PendingJob[],
    admissions: Admissions,
    existing: Iterator<ExistingJob, undefined>
  ): Promise<void>[] {
    const reruns: Promise<void>[] = []
    const agent = batch[0]!.attributes.routing!.target!
    for (const [i, pending] of batch.entries()) {
      const admission = admissions instanceof Uint8Array ? admissions[i]! : undefined
      if (admission === undefined || (admission > Admission.repeated && admission !== Admission.skipped)) {
        this.fail(
          pending,
          'code' in admissions
            ? meshErrorOf(admissions.code, admissions.message)
            : refusalOf(admission, agent, pending.job.id)
        )
        continue
      }
      const known = admission === Admission.stored ? undefined : existing.next().value
      if (pending.gone) continue
      const { equal, sends } = pending
      const mayBeNew = admission === Admission.stored || (admission === Admission.repeated && sends > 1)
      const isNew = mayBeNew && !equal?.isStored
      if (isNew && equal !== undefined) equal.isStored = true
      if (!mayBeNew && needsRerun(pending, known!)) reruns.push(this.#rerun(pending, agent, known!))
      else this.#resolve(pending, agent, isNew, known)
    }
    return reruns
  }

  /** Queues the job, if it has not ended again since. If its record is gone afterwards, the send stays unsettled. */
  async #rerun(pending: PendingJob, agent: string, known: ExistingJob): Promise<void> {
    const [, finishedAt, hasOtherData = false] = known
    const { source } = pending.attributes
    const caller = isForeign(source) ? agentOf(source) : undefined
    const call = { op: 'retry', agent, id: pending.job.id, finishedAt, hasOtherData, caller } as const
    let inDoubt = false
    const repeated = (): boolean => (inDoubt = true)
    try {
      const { changed, state } = await this.leader.call<ControlReply>(call, { isWanted: () => !pending.gone, repeated })
      this.answeredAt = this.clock.monotonic()
      if (state !== undefined && !pending.gone)
        this.#resolve(pending, agent, changed || inDoubt, [state, 0, hasOtherData])
    } catch (error) {
      this.fail(pending, error)
    }
  }

  #resolve(pending: PendingJob, agent: string, isNew: boolean, known: ExistingJob | undefined): void {
    const status = isNew ? 'stored' : 'duplicate'
    const receipt = new JobReceipt(agent, known?.[3] ?? pending.job.id, status, this.#components.awaitJob, known?.[0])
    this.settle(pending)
    pending.resolve(known && pending.job.parent ? Object.assign(receipt, { [EXISTING]: known }) : receipt)
  }

  protected release({ attributes, equal }: PendingJob): void {
    this.#shares.add(attributes.routing!.target!, -1)
    if (equal !== undefined && --equal.unsettled === 0) this.#equalSends.delete(equal.key)
  }

  protected describe({ sends, job: { id } }: PendingJob): { id: string; outcome: string } {
    if (sends === 0) return { id, outcome: 'The job was not stored.' }
    return { id, outcome: `The job may have been stored: send it again with the id "${id}".` }
  }
}

function needsRerun({ rerun }: PendingJob, [state, finishedAt]: ExistingJob): boolean {
  // The replay of a dead letter has no time, and leaves a cancelled child alone.
  const isCancelled = state === 'cancelled' && Number.isFinite(rerun)
  if (typeof rerun === 'number') return (state === 'failed' || isCancelled) && finishedAt <= rerun
  return rerun && (state === 'failed' || state === 'cancelled')
}

/** Jobs start in order only within one agent and type, so others may overtake a large job. */
function flowOf({ attributes }: PendingJob): string {
  return `${attributes.routing!.target} ${attributes.type}`
}

function batchesOf(jobs: readonly PendingJob[]): PendingJob[][] {
  const batches: PendingJob[][] = []
  let last: PendingJob | undefined
  for (const pending of jobs) {
    const isAlone = needsOwnBatch(pending) || (last !== undefined && needsOwnBatch(last))
    const isAlike = pending.job.parent === last?.job.parent
    if (pending.attributes === last?.attributes && isAlike && !isAlone) batches.at(-1)!.push(pending)
    else batches.push([pending])
    last = pending
  }
  return batches
}

/** A batch has one owner, and a turn's differs from that of other jobs. A child may be refused for its key. */
function needsOwnBatch({ job }: PendingJob): boolean {
  return job.data.length > ALONE_BYTES || job.note !== undefined || (job.parent && job.key) !== undefined
}

function encodeBatches(batches: readonly PendingJob[][]): Uint8Array {
  const encoded = batches.map((batch) => {
    const jobs = batch.map(({ job }) => job)
    const out = new ByteWriter(jobs.reduce((sum, job) => sum + sizeOf(job) + JOB_BYTES, BATCH_BYTES))
    writeBatch(out, batch[0]!.attributes, jobs)
    return out.view()
  })
  const body = new ByteWriter(encoded.reduce((sum, { length }) => sum + length + 8, 0))
  for (const batch of encoded) body.bytes(batch)
  return body.view()
}

function refusalOf(admission: number | undefined, agent: string, id: string): MeshError {
  const options = { details: { agent, id } }
  if (admission === Admission.idReused) {
    const summary = `Agent "${agent}" already has a job "${id}" with other data or another type.`
    return new MeshError('ERR_ID_REUSED', `${summary} Use a new id.`, options)
  }
  if (admission === Admission.otherOwner)
    return new MeshError('ERR_FORBIDDEN', `Agent "${agent}" has a job "${id}" of another owner. Use a new id.`, options)
  if (admission === Admission.noParent) return ATTEMPT_OVER
  if (admission === Admission.tooManyFlows) {
    const summary = `The control plane already keeps jobs of ${MAX_FLOWS} combinations of agent, type and priority.`
    return new MeshError('ERR_LIMIT', `${summary} Put what varies into the data or the subject.`, options)
  }
  const remedy =
    'Add workers, or raise limits.jobBacklog and limits.jobBacklogBytes on the voters and check their disk space.'
  return new MeshError(
    'ERR_QUEUE_FULL',
    `The backlog of replicated jobs is full, and agent "${agent}" has used its share. ${remedy}`,
    options
  )
}
