/**
 * Uploads and streamed replies, on the caller's node and on others. A loop over a stream ends normally only after all of
 * its parts. The source is closed however the call ends.
 */

import type { Agent, RequestHandler } from '../../../../../src/index.ts'
import { Violation } from '../../../violation.ts'
import type { Process } from '../process.ts'
import { badItem, type Pattern, type Program } from '../program.ts'
import { isWhole, Source, type SourcePlan } from '../source.ts'

const ENDINGS = ['whole', 'whole', 'whole', 'abort', 'abort', 'timeout', 'source throws', 'reader stops'] as const

interface Transfer extends SourcePlan {
  readonly ending: (typeof ENDINGS)[number]
  /** The part at which the transfer is cut. */
  readonly cutAt: number
  source?: Source
  producer?: Process
}

export class Streams implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  readonly #transfers = new Map<string, Transfer>()

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.drawHosts()
  }

  async launch(process: Process): Promise<void> {
    if (!this.#hosts.includes(process.host)) return
    const open = (id: string): Source => this.#open(process, this.#transfers.get(id)!)
    const upload: RequestHandler = ({ id, data }) => this.#read(this.#transfers.get(id)!, data)
    const download: RequestHandler = async function* ({ id }) {
      yield* open(id)
    }
    await process.node.agent('files', { handle: { upload, download } })
  }

  async act(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const { chance } = program
    const [id, parts, ms] = [program.nextId(), 2 + chance.below(6), chance.magnitude(1, 400)]
    const [ending, cutAt] = [chance.pick(ENDINGS), chance.below(parts)]
    const transfer: Transfer = { id, parts, ms, ending, cutAt, failsAt: ending === 'source throws' ? cutAt : undefined }
    this.#transfers.set(`file-${id}`, transfer)
    const abort = new AbortController()
    if (ending === 'abort' && cutAt === 0) abort.abort()
    else if (ending === 'abort') void process.wait(cutAt * ms).then(() => abort.abort())
    const timeout = ending === 'timeout' ? { timeout: Math.ceil((cutAt + 1) * ms) } : {}
    const options = { id: `file-${id}`, signal: abort.signal, ...timeout }
    const upload = async () => (await client.request('files', this.#open(process, transfer), { ...options, type })).data
    const download = () => this.#read(transfer, client.stream('files', null, { ...options, type }), ({ data }) => data)
    const type = chance.pick(['upload', 'download'])
    const run = type === 'upload' ? upload : download
    const result = await program.call(process, `${type} (${ending})`, id, run, ending !== 'whole')
    if (result.error === undefined) program.must(result.value === parts, 'a transfer that resolved is whole', { id })
  }

  #open(producer: Process, transfer: Transfer): Source {
    this.#program.must(transfer.source === undefined, 'a request runs at most once', { id: transfer.id })
    transfer.producer = producer
    return (transfer.source = new Source(producer, transfer))
  }

  async #read<T>(transfer: Transfer, stream: AsyncIterable<T>, partOf = (item: T): unknown => item): Promise<number> {
    const { id, parts, ending, cutAt } = transfer
    const read: unknown[] = []
    for await (const item of stream) {
      if (ending === 'reader stops' && read.length === cutAt) throw badItem(id)
      read.push(partOf(item))
    }
    this.#program.must(isWhole(read, parts), 'a part of a stream is not taken for the whole', { id, parts, read })
    return read.length
  }

  /** A handler's source may still be producing a part when its process exits. */
  *missing(): Iterable<Violation> {
    for (const { id, source, producer } of this.#transfers.values()) {
      if (source?.isClosed === false && !producer!.isStopping) yield new Violation('a source is closed', { id })
    }
  }
}
