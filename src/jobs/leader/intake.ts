/** Admits submitted jobs. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MAX_ID_BYTES } from '../../../protocols/envelope/header/header-layout.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { checkPayload } from '../../../protocols/envelope/header/read-data.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { EMPTY, malformed } from '../../../protocols/paged-groups/fields.ts'
import { decodeBatch, sizeOf } from '../../../protocols/replicated-jobs/batch-codec.ts'
import { splitBatches } from '../../../protocols/replicated-jobs/call-codec.ts'
import { Admission, MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import type {
  Admissions,
  Batch,
  ExistingJob,
  Position,
  Submission,
  SubmitReply,
  Submitter
} from '../../../protocols/replicated-jobs/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import { keyFingerprint } from '../core/id-index.ts'
import { STATE_OF } from '../core/job-table.ts'
import { NONE } from '../core/rows.ts'
import type { StoredJob } from '../replica/job-state.ts'
import { isEqualValue } from '../values.ts'
import type { Dispatching } from './job-dispatcher.ts'
import { JobRights } from './job-rights.ts'
import { replacedKeys, restartedRows, settleStarts } from './replacements.ts'
import { checkAttempt } from './step-reader.ts'

/** More than the submissions that one command can skip before their answers are written. */
const MAX_SKIPPED = 65_536

/** The table knows only that an id is taken. Comparing the data needs its page, so the leader does that afterwards. */
export class Intake {
  readonly #components: Dispatching
  /** By agent and id. */
  readonly #skipped = new BoundedMap<string, Position>(MAX_SKIPPED)

  constructor(components: Dispatching) {
    this.#components = components
  }

  async submit(peer: string, body: Uint8Array): Promise<SubmitReply> {
    let total = 0
    const batches = splitBatches(body, MAX_ITEMS).map((bytes) => {
      const batch = decodeBatch(bytes)
      total += batch.jobs.length
      if (total > MAX_ITEMS) throw malformed(`at most ${MAX_ITEMS} jobs`)
      return { bytes, batch }
    })
    const { state, dispatcher } = this.#components
    const restarted = batches.flatMap(({ batch }) => restartedRows(this.#components, peer, batch))
    dispatcher.recordStarts(restarted.flatMap((row) => [row, ...state.table.family.descendantsOf(row)]))
    // Only the worker of a running exactly-once job knows whether it has committed.
    const claims = restarted.filter((row) => dispatcher.get(row)?.bound !== undefined)
    if (claims.length > 0) await Promise.all(claims.map((row) => dispatcher.abortClaimed(row)))
    const keys = batches.flatMap(({ batch }) => replacedKeys(this.#components, peer, batch))
    if (keys.length === 0) return this.#store(peer, batches, body.length)
    const { promise, resolve } = Promise.withResolvers<void>()
    const since = Math.floor(this.#components.clock.now())
    dispatcher.gate.holdKeys(keys, { since, end: promise })
    try {
      await settleStarts(this.#components, keys, since)
      return await this.#store(peer, batches, body.length)
    } finally {
      resolve()
    }
  }

  /** The table has skipped a job because of the one in `row`. */
  skipped(id: string, row: number): void {
    const { table } = this.#components.state
    this.#skipped.touch(`${table.flowOf(row).agent}\0${id}`, [row, table.rows.sequence[row]!])
  }

  async #store(
    peer: string,
    batches: readonly { bytes: Uint8Array; batch: Batch }[],
    size: number
  ): Promise<SubmitReply> {
    const { state, proposer, confirm } = this.#components
    // An earlier attempt of the call may be in flight, or stored by a later leader.
    const isFull = proposer.refusal(state, size) !== undefined
    if (isFull) await proposer.committed.then(confirm)
    const proposed = batches.map(({ bytes, batch }) => {
      const owned = (): number => state.pinnedBytesOf(batch.attributes.routing!.target!)
      const refusal = isFull ? proposer.refusal(state, bytes.length, owned) : undefined
      try {
        const submitter = this.check(peer, batch.attributes, batch.jobs)
        for (const job of batch.jobs) if (job.parent !== undefined) this.#admitChild(peer, batch, job)
        if (refusal !== undefined) return { batch, first: 0, applied: this.#refuse(batch, refusal) }
        return { batch, first: proposer.addBatch(submitter, bytes, batch.jobs.length), applied: proposer.committed }
      } catch (error) {
        return toRemoteShape(error)
      }
    })
    const admissions: Admissions[] = []
    const existing: ExistingJob[] = []
    for (const one of proposed) {
      if (!('batch' in one)) {
        admissions.push(one)
        continue
      }
      const { batch, first, applied } = one
      const results = (await applied).results.slice(first, first + batch.jobs.length)
      for (let i = 0; i < results.length; i++) {
        if (results[i] === Admission.duplicate) results[i] = await this.#compare(peer, batch, batch.jobs[i]!, existing)
        else if (results[i] === Admission.skipped) existing.push(await this.#skippedFor(batch, batch.jobs[i]!))
      }
      admissions.push(results)
    }
    return [...admissions, existing]
  }

  #admitChild(peer: string, { attributes }: Batch, { parent, key }: Submission): void {
    const { state, dispatcher } = this.#components
    const { table } = state
    const row = checkAttempt(this.#components, peer, parent!, 'ERR_ABORTED')
    const wanted = key === undefined ? undefined : keyFingerprint(attributes.routing!.target!, key)
    for (let at = row; wanted !== undefined && at !== NONE && !table.isFinished(at); at = table.family.parentOf(at))
      if (table.rows.key[at] === wanted)
        throw invalidOption('key', 'another key than that of a job that awaits this child, which would never start')
    dispatcher.awaitsChild(row)
  }

  /** Answers a batch from the table alone. Throws the refusal unless some of its ids are taken. */
  #refuse({ attributes, jobs }: Batch, refusal: MeshError): { results: Uint8Array } {
    const isTaken = (id: string): boolean => this.#components.state.table.find(attributes.routing!.target!, id) !== NONE
    const results = Uint8Array.from(jobs, ({ id }) => (isTaken(id) ? Admission.duplicate : Admission.backlogFull))
    if (results.includes(Admission.duplicate)) return { results }
    throw refusal
  }

  /** Judges the jobs and their submitter. Malformed data would reset the link to every worker that is sent it. */
  check(
    peer: string,
    attributes: AttributeSet,
    jobs: readonly Pick<Submission, 'code' | 'data' | 'note' | 'terms'>[]
  ): Submitter {
    const { access, decoding, sending, proposer } = this.#components
    if (!attributes.source.startsWith(`phoenix://${peer}/`))
      throw new MeshError('ERR_UNTRUSTED', `The source ${attributes.source} does not belong to ${peer}.`)
    // Every replica keeps the agents and types of its jobs in memory.
    if ([attributes.routing!.target!, attributes.type].some((text) => Buffer.byteLength(text) > MAX_ID_BYTES))
      throw new MeshError('ERR_LIMIT', `The agent name and the type of a job may each have ${MAX_ID_BYTES} bytes.`)
    const submitter = access.submitter(peer, attributes, jobs[0]!.note !== undefined)
    for (const job of jobs) {
      const { code, data, note } = job
      if (note !== undefined && jobs.length > 1) throw malformed('a turn in a batch of its own')
      if (sizeOf(job) > sending.limits.messageBytes)
        throw new MeshError(
          'ERR_MESSAGE_TOO_LARGE',
          `The job has ${sizeOf(job)} bytes, more than the leader's limits.messageBytes.`
        )
      if (code > DataCode.bytes) checkPayload(data, code, decoding)
      if (job.terms !== undefined) proposer.hasRules = access.hasRules
    }
    return submitter
  }

  async #skippedFor({ attributes }: Batch, { id }: Submission): Promise<ExistingJob> {
    const { state } = this.#components
    const { status, sequence } = state.table.rows
    const [row = NONE, known] = this.#skipped.get(`${attributes.routing!.target}\0${id}`) ?? []
    const describe = ({ job }: StoredJob): ExistingJob => [STATE_OF[status[row]!]!, 0, false, job.id]
    const existing = row !== NONE && sequence[row] === known && (await state.readPartly(row, undefined, describe))
    if (existing) return existing
    // The client repeats the call.
    throw new MeshError('ERR_OVERLOADED', `The job for which job "${id}" was skipped has been deleted meanwhile.`)
  }

  /** Adds an entry to `existing` if the job is a duplicate. */
  async #compare(peer: string, { attributes }: Batch, job: Submission, existing: ExistingJob[]): Promise<number> {
    const { state } = this.#components
    const caller = isForeign(attributes.source) ? agentOf(attributes.source) : undefined
    const rights = new JobRights(this.#components, peer, { caller }, true)
    const row = state.table.find(attributes.routing!.target!, job.id)
    const sequence = state.table.rows.sequence[row]
    const isAllowed = row !== NONE && (await rights.allows(row))
    const judge = (known: StoredJob): number => {
      if (known.job.id !== job.id || known.attributes.type !== attributes.type) return Admission.idReused
      const isEqual = isEqualValue(known.job, job) && Buffer.compare(known.job.note ?? EMPTY, job.note ?? EMPTY) === 0
      // A retry of the parent finds its child, even if its data has a new timestamp. Its worker reports the difference.
      const isSameChild = job.parent !== undefined && known.job.parent?.sequence === job.parent.sequence
      if (!isEqual && !isSameChild && known.unreadable?.submission === undefined) return Admission.idReused
      const { status, endsAt } = state.table.rows
      const finishedAt = state.table.isFinished(row) ? endsAt[row]! : 0
      const hasOtherData = !isEqual && known.unreadable?.submission === undefined
      existing.push([STATE_OF[status[row]!]!, finishedAt, hasOtherData])
      const isSame = known.attributes.source === attributes.source && known.job.time === job.time
      return isSame ? Admission.repeated : Admission.duplicate
    }
    const exists = row !== NONE && state.table.rows.sequence[row] === sequence
    if (exists && !isAllowed) return Admission.otherOwner
    const admission = exists ? await state.readPartly(row, job.id, judge) : undefined
    if (admission !== undefined) return admission
    // The client repeats the call, and the id is free by then.
    throw new MeshError('ERR_OVERLOADED', `The record of job "${job.id}" expired while it was being compared.`)
  }
}
