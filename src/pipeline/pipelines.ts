/** The registry behind `node.pipeline()` and `node.pipelines`. */

import { MeshError } from '../../protocols/errors.ts'
import { pipelineAgent } from '../../protocols/pipeline/constants.ts'
import type { PipelineStats } from '../../protocols/pipeline/messages.ts'
import type { LostItem } from '../delivery/sender/dead-letters/lost-item.ts'
import type { WaitOptions } from '../messaging/types.ts'
import { type DriverComponents, PipelineDriver } from './driver.ts'
import { createFeed, type PipelineFeed } from './feed.ts'
import { checkPipelineId, type PipelineOptions, parsePipelineOptions } from './options.ts'
import { createPipeline, type Pipeline } from './pipeline.ts'
import type { PipelineEvent } from './port.ts'
import { pipelineHandlers } from './service.ts'

/** Dead letters kept in memory per pipeline. The oldest is evicted; each is also emitted as an event. */
const MAX_DEAD_LETTERS = 1_000

export class Pipelines {
  readonly #components: DriverComponents
  /** The pipelines that take items. The value is undefined while the pipeline is being announced. */
  readonly #local = new Map<string, Pipeline | undefined>()
  /** Includes those that are closing. */
  readonly #drivers = new Set<PipelineDriver>()

  constructor(components: DriverComponents) {
    this.#components = components
  }

  /** Ids that this node coordinates. */
  get ids(): string[] {
    return [...this.#local.keys()]
  }

  get busy(): boolean {
    return this.#drivers.values().some((driver) => driver.busy)
  }

  stats(): PipelineStats[] {
    return Array.from(this.#drivers, (driver) => driver.stats())
  }

  /** Resolves once the mesh can find it. Throws `ERR_CONFIG` naming the key, `ERR_ALREADY_REGISTERED`. */
  async create(id: string, given: PipelineOptions, wait?: WaitOptions): Promise<Pipeline> {
    checkPipelineId(id)
    const { signal, timeout, ...plan } = parsePipelineOptions(given)
    if (this.#local.has(id)) {
      const message = `This node already coordinates pipeline '${id}'. Close it first, or choose another id.`
      throw new MeshError('ERR_ALREADY_REGISTERED', message, { details: { id } })
    }
    this.#local.set(id, undefined)
    const { port, clock } = this.#components
    const letters: LostItem[] = []
    const driver = new PipelineDriver(id, plan, {
      ...this.#components,
      events: (event) => this.#report(event, letters)
    })
    try {
      const handlers = pipelineHandlers(driver, plan.overflow)
      const agent = await port.host(pipelineAgent(id), handlers, { signal, timeout, ...wait })
      const closed = async (ended: Promise<void>): Promise<void> => {
        this.#local.delete(id)
        // The agent is withdrawn first, so that other nodes send their items to another coordinator.
        await Promise.all([agent.close(), ended.then(() => this.#drivers.delete(driver))])
      }
      const deadLetters = (): LostItem[] => {
        this.#components.letters.itemsRead(id)
        return [...letters]
      }
      const pipeline = createPipeline({ driver, overflow: plan.overflow, clock, deadLetters, closed })
      this.#local.set(id, pipeline)
      this.#drivers.add(driver)
      return pipeline
    } catch (error) {
      this.#local.delete(id)
      throw error
    }
  }

  /**
   * Returns a handle without checking that the pipeline exists: a coordinator is looked up for each call, on this node
   * first. Throws `ERR_CONFIG` for an invalid id.
   */
  get(id: string): PipelineFeed {
    checkPipelineId(id)
    const remote = createFeed(id, this.#components.port)
    return {
      id,
      send: (item, options) => (this.#local.get(id) ?? remote).send(item, options),
      stats: async (options) => this.#local.get(id)?.stats() ?? remote.stats(options)
    }
  }

  /** Stops reading the sources of `process()` loops. Handlers that are running may still use the pipelines. */
  beginDrain(): void {
    for (const driver of this.#drivers) driver.beginDrain(stoppingError())
  }

  /** Takes no more items, and resolves when the accepted items have left their pipelines. */
  async drain(): Promise<void> {
    await Promise.all([...this.#drivers].map((driver) => driver.drain(stoppingError())))
  }

  /** Fails the items that are left. Each has a caller that gets the error, so a stop abandons none. */
  async close(options: { drain: false }): Promise<void> {
    for (const driver of this.#drivers) driver.abort(stoppingError())
    await Promise.all([...this.#local.values()].map((pipeline) => pipeline?.close(options)))
  }

  #report(event: PipelineEvent, letters: LostItem[]): void {
    if (event.kind === 'pipeline-dead-letter') {
      const { kind: _, ...letter } = event
      letters.push(letter)
      if (letters.length > MAX_DEAD_LETTERS) letters.shift()
    }
    this.#components.events(event)
  }
}

function stoppingError(): MeshError {
  return new MeshError('ERR_STOPPED', 'The node is stopping, so its pipelines take no more items.')
}
