import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { table } from '../../src/cli/output.ts'
import { createNode, type Node } from '../../src/index.ts'
import { Segment } from '../../src/storage/log/segment.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { numbers } from '../kit/numbers.ts'
import { collect } from '../kit/record.ts'

const LETTERS = 1_200
/** Reading each letter on its own takes two reads. */
const MAX_READS = LETTERS / 20

describe('the cost of many dead letters [slow]', () => {
  let stack: AsyncDisposableStack
  let node: Node
  let dataDir: string
  let fail: (from: number, count: number) => Promise<unknown>

  async function diskReads(work: () => Promise<unknown>): Promise<number> {
    const read = mock.method(Segment.prototype, 'read')
    await work()
    return read.mock.callCount()
  }

  beforeEach(async () => {
    stack = new AsyncDisposableStack()
    dataDir = stack.use(await temporaryFolder()).path
    node = stack.use(await createNode({ dataDir, logger: false, limits: { deadLetters: LETTERS } }))
    const worker = await node.agent('worker', { receive: (_, ctx) => ctx.term('no') })
    const job = async (n: number) => (await worker.send('worker', n, { id: `job-${n}`, durable: true })).settled
    fail = (from, count) => Promise.allSettled(numbers(count, from).map(job))
    await fail(0, LETTERS)
  })
  afterEach(async () => {
    mock.reset()
    await stack.disposeAsync()
  })

  it('is a few combined reads for a listing, which skips letters dropped meanwhile', async () => {
    const listed: unknown[] = []
    const reads = await diskReads(async () => {
      for await (const { data } of node.deadLetters.list()) {
        if (listed.push(data) === 1) await node.deadLetters.drop('job-7')
      }
    })
    assert.deepEqual(new Set(listed), new Set(numbers(LETTERS).toSpliced(7, 1)))
    assert.ok(reads > 0 && reads <= MAX_READS, `${reads} reads`)
  })

  it('is the reads of one letter for show, and a few combined reads for the CLI listing', async () => {
    const show = async () => {
      const { stdout } = await within(['dead-letters', 'show', `job-${LETTERS - 1}`, '--data', dataDir, '--json'])
      assert.equal(JSON.parse(stdout).data, LETTERS - 1)
    }
    assert.ok((await diskReads(show)) <= 2)
    assert.deepEqual(await collect(node.deadLetters.list({ id: 'job-1', agent: 'other' })), [])
    const list = async () => {
      const { stdout } = await within(['dead-letters', 'list', '--data', dataDir])
      assert.equal(stdout.trimEnd().split('\n').length, LETTERS + 1)
    }
    assert.ok((await diskReads(list)) <= MAX_READS)
  })

  it("is one page of reads for the dashboard's listing, and the order survives the limit", async () => {
    await using observer = await node.observe()
    const page = async () => assert.equal((await observer.deadLetters.list({ limit: 10 })).total, LETTERS)
    assert.ok((await diskReads(page)) <= 20)
    const ids = async () => (await collect(node.deadLetters.list())).map(({ id }) => id)
    const before = await ids()
    for (const id of before.slice(3, 5)) await node.deadLetters.drop(id)
    for (const n of numbers(5, LETTERS)) await fail(n, 1)
    assert.deepEqual(await ids(), [...before.toSpliced(3, 2), ...numbers(2, LETTERS).map((n) => `job-${n}`)])
  })
})

describe('a printed table', () => {
  it('may have more rows than a call can have arguments', () => {
    assert.equal(table(['ID'], Array(150_000).fill(['x'])).length, 2 + 2 * 150_000)
  })
})
