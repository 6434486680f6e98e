/**
 * A pipeline with several callers, on its coordinator and on other nodes. A result belongs to its item, and a batch ends
 * normally only after all of its results. A bad item fails alone, and a paused reader delays no other caller.
 */

import type { Pipeline, RequestHandler } from '../../../../../src/index.ts'
import { Violation } from '../../../violation.ts'
import type { Process } from '../process.ts'
import { badItem, type Pattern, type Program } from '../program.ts'
import { isWhole, Source } from '../source.ts'

const STAGES = ['check', 'store'].map((name) => ({ name, agent: 'stage', concurrency: 4 }))
/** More than the default `highWatermark`. */
const LARGE_BATCH = 1_010
const STREAM_PARTS = 4

export class Pipelines implements Pattern {
  readonly #program: Program
  readonly #workers: number[]
  readonly #coordinators: number[]
  readonly #pipelines = new Map<Process, Pipeline>()
  readonly #stored = new Set<number>()
  readonly #sources: { readonly id: number; readonly source: Source; readonly process: Process }[] = []

  constructor(program: Program) {
    this.#program = program
    this.#workers = program.drawHosts()
    this.#coordinators = program.drawHosts(2)
  }

  async launch(process: Process): Promise<void> {
    const { node, host } = process
    const check: RequestHandler = async ({ data }) => {
      if (data[Symbol.asyncIterator] !== undefined) return this.#readStream(data)
      if (data.isBad) throw badItem(data.id)
      return data
    }
    const store: RequestHandler = async ({ data: { id, part, ms } }) => {
      if (ms > 0) await process.wait(ms)
      this.#stored.add(id)
      return part ?? id
    }
    if (this.#workers.includes(host)) await node.agent('stage', { handle: { check, store } })
    if (!this.#coordinators.includes(host)) return
    const pipeline = await process.persist(() => node.pipeline(`orders-${process.name}`, { stages: STAGES }))
    if (pipeline !== undefined) this.#pipelines.set(process, pipeline)
  }

  /** Half of the attempts fail after two parts, so a retry would find the stream used up. */
  async #readStream(stream: AsyncIterable<number>): Promise<object> {
    const failsAt = this.#program.chance.pick([2, undefined])
    const read: number[] = []
    for await (const part of stream) if (read.push(part) === failsAt) throw new Error('The stage has failed.')
    this.#program.must(isWhole(read, STREAM_PARTS), 'a part of a stream is not taken for the whole', { read })
    return { id: 0, ms: 0 }
  }

  async act(process: Process): Promise<unknown> {
    const { chance } = this.#program
    const own = this.#pipelines.get(process)
    if (own !== undefined && chance.happens(0.4)) return this.#batch(process, own)
    if (own !== undefined && chance.happens(0.2)) return this.#sendStream(process, own)
    const remote = [...this.#pipelines].findLast(([coordinator]) => !coordinator.isStopping)?.[1]
    if (remote === undefined) return
    const feed = own ?? process.node.pipelines.get(remote.id)
    return Promise.all(Array.from({ length: 1 + chance.below(3) }, () => this.#send(process, feed)))
  }

  async #send(
    process: Process,
    feed: Pick<Pipeline, 'send'>,
    isBad = this.#program.chance.happens(0.2)
  ): Promise<void> {
    const program = this.#program
    const item = { id: program.nextId(), ms: program.chance.magnitude(1, 1_500), isBad }
    const result = await program.call(process, 'pipeline item', item.id, () => feed.send(item), isBad)
    if (result.error === undefined)
      program.must(result.value === item.id && this.#stored.has(item.id), 'a result belongs to its item', item)
  }

  async #sendStream(process: Process, pipeline: Pipeline): Promise<void> {
    const id = this.#program.nextId()
    const source = new Source(process, { id, parts: STREAM_PARTS, ms: 20 })
    await this.#program.call(process, 'pipeline stream', id, () => pipeline.send(source), true)
  }

  async #batch(process: Process, pipeline: Pipeline): Promise<void> {
    const program = this.#program
    const { chance } = program
    const [id, parts] = [program.nextId(), 2 + chance.below(5)]
    const [failsAt, badAt] = [0, 0].map(() => (chance.happens(0.15) ? chance.below(parts) : undefined))
    const source = new Source(process, { id, parts, ms: chance.magnitude(1, 300), failsAt })
    const items: AsyncIterableIterator<object> = {
      [Symbol.asyncIterator]: () => items,
      next: async () => {
        const { done, value: part } = await source.next()
        return done ? { done, value: undefined } : { value: { id, part, ms: 50, isBad: part === badAt } }
      },
      return: () => source.return() as Promise<IteratorResult<never>>
    }
    this.#sources.push({ id, source, process })
    const run = () => Array.fromAsync(pipeline.process(items))
    const result = await program.call(process, 'batch', id, run, (failsAt ?? badAt) !== undefined)
    if (result.error === undefined)
      program.must(isWhole(result.value, parts), 'a part of a batch is not taken for the whole', { id, parts, result })
  }

  /** A reader that awaits another item of the same pipeline never resumes if its unread results block that item. */
  async probe(): Promise<void> {
    const program = this.#program
    if (!program.chance.happens(0.1)) return
    const [process, pipeline] = [...this.#pipelines].findLast(([coordinator]) => coordinator.isActive)!
    const id = program.nextId()
    await program.call(process, 'paused batch', id, async () => {
      for await (const _ of pipeline.process(Array.from({ length: LARGE_BATCH }, () => ({ id, ms: 0 })))) {
        await process.wait(100)
        return this.#send(process, pipeline, false)
      }
    })
  }

  *missing(): Iterable<Violation> {
    for (const { id, source, process } of this.#sources) {
      if (!source.isClosed && !process.isStopping) yield new Violation('a source is closed', { id })
    }
  }
}
