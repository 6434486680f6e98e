/** A run's copy of its job's steps, and the new ones on their way to the voters. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_STEP_BYTES, RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import type { StepsReply, StoredStep, Value } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeStep, encodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { formatSize } from '../../base/units.ts'

export const NO_ROOM: MeshError = new MeshError(
  'ERR_QUEUE_FULL',
  "The voters have no room for more steps, and the job's agent has used its share. Raise limits.jobBacklogBytes, and check their disk space."
)

export interface KnownStep {
  readonly position: number
  readonly value: Value
}

/** Invariant: `unsaved` has the steps from the position `first` on, in the order in which they ended. */
export class StepStore {
  first = 0
  readonly unsaved: Uint8Array[] = []
  /** The charged size of all steps. */
  bytes = 0
  /** Set once no further step can be stored in this run. */
  refusal: MeshError | undefined
  readonly #known = new Map<string, KnownStep>()
  readonly #saving: PromiseWithResolvers<void>[] = []

  /** `read` asks the leader for the steps from a position on. Resolves with its last reply. */
  async load(read: (from: number) => Promise<StepsReply>): Promise<StepsReply> {
    for (;;) {
      const reply = await read(this.first)
      for (const bytes of reply.steps) {
        const position = this.first++
        // The step was lost on every voter, so it runs again.
        if (bytes.length === 0) continue
        const { key, value } = decodeStep(bytes)
        this.#known.set(key, { position, value })
      }
      this.bytes = reply.bytes
      if (reply.isFull) this.refusal ??= NO_ROOM
      if (this.first >= reply.count) return reply
    }
  }

  get(key: string): KnownStep | undefined {
    return this.#known.get(key)
  }

  /** Resolves once the voters have the step. Throws `ERR_MESSAGE_TOO_LARGE` beyond the job's limit. */
  add(step: StoredStep): Promise<KnownStep> {
    if (this.refusal !== undefined) throw this.refusal
    const bytes = encodeStep(step)
    if (this.bytes + bytes.length + RECORD_OVERHEAD > MAX_STEP_BYTES) {
      const summary = `Step "${step.name}" takes the job's steps beyond their limit of ${formatSize(MAX_STEP_BYTES)}.`
      const remedy = 'Store large values elsewhere and return a reference, or move steps into children.'
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} ${remedy}`)
    }
    const known = { position: this.first + this.unsaved.length, value: step.value }
    const saving = Promise.withResolvers<void>()
    this.bytes += bytes.length + RECORD_OVERHEAD
    this.unsaved.push(bytes)
    this.#saving.push(saving)
    return saving.promise.then(() => {
      this.#known.set(step.key, known)
      return known
    })
  }

  /** The voters have the steps before the position `end`. */
  saved(end: number): void {
    const count = end - this.first
    if (count <= 0) return
    this.first = end
    this.unsaved.splice(0, count)
    for (const { resolve } of this.#saving.splice(0, count)) resolve()
  }

  /** The attempt is over. Its unsaved steps are still reported with its outcome. */
  abort(reason: MeshError): void {
    this.refusal ??= reason
    for (const { reject } of this.#saving.splice(0)) reject(reason)
  }

  /** The leader does not take the unsaved steps. Later ones could not be numbered. */
  refuse(reason: MeshError): void {
    this.unsaved.length = 0
    this.abort(reason)
  }
}
