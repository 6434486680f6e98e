/** Ejects a broken worker from among those of one gateway. Senders judge only whole nodes. */

import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { OutlierDetector } from '../../../routing/core/outlier-detector.ts'
import type { GatewayComponents } from '../../gateway.ts'

/** Callers choose the types of a catch-all handler. */
const MAX_TYPES = 1_024

export interface JudgedWorker {
  handles(type: string): boolean
}

/** The outlier detectors of one agent's workers, by message type. */
export class WorkerJudge {
  readonly workers: Set<JudgedWorker> = new Set()
  readonly #components: Pick<GatewayComponents, 'clock' | 'emit' | 'peer'>
  readonly #agent: string
  readonly #detectors = new BoundedMap<string, OutlierDetector<JudgedWorker>>(MAX_TYPES)

  constructor(components: Pick<GatewayComponents, 'clock' | 'emit' | 'peer'>, agent: string) {
    this.#components = components
    this.#agent = agent
  }

  isEjected(worker: JudgedWorker, type: string): boolean {
    return this.#detectors.get(type)?.isEjected(worker, this.#components.clock.monotonic()) === true
  }

  succeeded(worker: JudgedWorker, type: string): void {
    if (this.workers.has(worker)) this.#detectors.get(type)?.succeeded(worker, this.#components.clock.monotonic())
  }

  failed(worker: JudgedWorker, type: string): void {
    const { clock, emit, peer } = this.#components
    if (this.workers.size < 2 || !this.workers.has(worker)) return
    const detector = this.#detectors.get(type) ?? new OutlierDetector()
    this.#detectors.touch(type, detector)
    const pool = (): Iterable<JudgedWorker> => this.workers.values().filter((one) => one.handles(type))
    const duration = detector.failed(worker, clock.monotonic(), pool)
    if (duration !== undefined) emit({ kind: 'worker-ejected', agent: this.#agent, type, peer, duration })
  }

  forget(worker: JudgedWorker): void {
    this.workers.delete(worker)
    for (const detector of this.#detectors.values()) detector.forget(worker)
  }
}
