/** Sends the notifications that the programs ask for, and repeats some of their ids. */

import type { NotifyStatus } from '../../../../src/index.ts'
import { type Cluster, PATIENT } from './cluster.ts'
import type { Job } from './ledger.ts'
import { AGENT } from './program.ts'
import type { SentNotification } from './wait-ledger.ts'

/** The notifications of a job are sent one at a time, so their order in the log is known. */
interface Outbox {
  readonly names: string[]
  sending: Promise<void> | undefined
}

type NotifiedCluster = Pick<Cluster, 'ledger' | 'client' | 'chance'>

export class Notifier {
  readonly #cluster: NotifiedCluster
  readonly #outboxes = new Map<Job, Outbox>()
  #ids = 0
  #isStopped = false

  constructor(cluster: NotifiedCluster, clock: { after(ms: number, callback: () => void): unknown }) {
    this.#cluster = cluster
    cluster.ledger.waits.onBegun = ({ data }, name, ms) =>
      void clock.after(ms, () => this.#send(cluster.ledger.jobs.get(data.path)!, name))
  }

  /** Sends the early notifications, or those that were refused while the job had failed. */
  started(job: Job): void {
    if (!this.#outboxes.has(job))
      this.#outboxes.set(job, { names: [...(job.data.program.early ?? [])], sending: undefined })
    this.#send(job)
  }

  /** Resolves once no notification is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#outboxes.values().map(({ sending }) => sending))
  }

  #send(job: Job, ...names: string[]): void {
    const outbox = this.#outboxes.get(job)!
    if (outbox.names.push(...names) === 0 || this.#isStopped) return
    outbox.sending ??= this.#drain(job, outbox).catch((error: unknown) =>
      this.#cluster.ledger.violate('a known job can be notified', job.data.path, { error })
    )
  }

  async #drain(job: Job, outbox: Outbox): Promise<void> {
    const { chance, ledger } = this.#cluster
    const { path } = job.data
    const inbox = ledger.waits.inboxOf(job)
    while (outbox.names.length > 0 && !this.#isStopped) {
      const { last } = job
      const sent: SentNotification = { id: `note-${++this.#ids}`, name: outbox.names[0]!, sentAt: ledger.now() }
      inbox.push(sent)
      const status = await this.#notify(job, sent)
      ledger.must(status !== 'duplicate', 'a new id is no duplicate', path, { ...sent })
      if (status !== 'stored') {
        ledger.must(sent.takenBy === undefined, 'a refused notification is not stored', path, { ...sent })
        inbox.pop()
        if (job.last === last) break
        continue
      }
      sent.storedAt = ledger.now()
      outbox.names.shift()
      ledger.onEvent?.(job.last!, false)
      if (!chance.happens(0.3)) continue
      const repeated = await this.#notify(job, chance.pick(inbox))
      ledger.must(repeated !== 'stored', 'a repeated id is not stored', path)
    }
    outbox.sending = undefined
  }

  async #notify(job: Job, { id, name }: SentNotification): Promise<NotifyStatus> {
    const { client, ledger } = this.#cluster
    const status = await client.node.jobs.notify(AGENT, job.id, name, id, { ...PATIENT, id })
    ledger.note(`notify ${job.data.path} of ${name} as ${id}: ${status}`)
    return status
  }
}
