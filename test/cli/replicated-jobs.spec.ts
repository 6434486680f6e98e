import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

const HOSTILE = 'a\x1b[2J\nstate\u202e'

describe('phoenix jobs', function () {
  this.timeout(120_000)
  const stack = new AsyncDisposableStack()
  let node: Node
  let folder: string
  const run = (...args: string[]) => within([...args, '--data', folder])
  const submit = (agent: string, id: string, ...args: string[]) =>
    run('send', agent, ...args, '--replicated', '--id', id)
  const lines = (text: string) =>
    text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))

  before(async () => {
    folder = stack.use(await temporaryFolder()).path
    node = stack.use(await createNode({ dataDir: folder, controlPlane: { expect: 1 } }))
    await node.agent('worker', {
      receive: async ({ data }, ctx) => {
        await ctx.progress(HOSTILE)
        if (data === 'odd') return () => {}
        return data === 'fail' ? ctx.term(HOSTILE) : data
      }
    })
  })
  after(() => stack.disposeAsync())

  it('shares its control plane with replicated publications and subscriptions', async () => {
    const publish = async (id: string) => (await run('publish', 'orders', id, '--replicated', '--id', id)).stdout
    const readOne = async (...args: string[]) => {
      const { stdout } = await run(
        'subscribe',
        'orders',
        '--replicated',
        '--from',
        'start',
        '--count',
        '1',
        '--json',
        ...args
      )
      return lines(stdout)[0].data
    }
    assert.equal(await publish('a'), 'stored a in orders, sequence number 1\n')
    assert.equal(await publish('a'), 'duplicate a in orders, sequence number 1\n')
    await publish('b')
    for (const args of [
      ['--name', 'audit'],
      ['--queue', 'workers']
    ])
      assert.deepEqual([await readOne(...args), await readOne(...args)], ['a', 'b'])
    assert.match((await run('explain', '--topic', 'orders', '--replicated')).stdout, /route +group +a majority/)
    assert.match((await run('explain', '--sent', 'b')).stdout, /message +stored.*now group: a majority/s)
    const groups = JSON.parse((await run('consensus', 'status', 'topics', '--json')).stdout)
    assert.partialDeepStrictEqual([groups].flat()[0], { group: 'topics', role: 'leader' })
  })

  it('declares, lists and deletes positions, and escapes their names', async () => {
    const position = ['bills.>', '--queue', HOSTILE]
    const positions = (...args: string[]) => run('positions', ...args)
    await run('publish', 'bills.eu', '1', '--replicated')
    assert.equal((await positions('declare', ...position)).stdout, 'declared; it skips 1 retained publications\n')
    assert.equal((await positions('declare', ...position, '--from', 'start')).stdout, 'already exists\n')
    await positions('declare', 'bills.>', '--agent', 'ledger', '--name', 'all', '--from', 'start')
    const { stdout } = await positions()
    assert.match(stdout, /^agent +ledger +all +bills\.> +1 +\d+ s +\d{4}-\S+ +-$/m)
    assert.match(stdout, /^queue +a\\u001b\[2J\\\w+state\\u202e +- +bills\.> +0 /m)
    const listed = lines((await positions('list', '--json')).stdout).find(({ queue }) => queue === HOSTILE)
    assert.partialDeepStrictEqual(listed, { pattern: 'bills.>', lag: 0, holders: [] })

    const member = (await node.agent('member')).subscribe('bills.>', { queue: HOSTILE, durable: 'replicated' })
    await member.ready
    assert.match((await positions('delete', ...position)).stderr, /^ERR_ALREADY_REGISTERED: The position is held/)
    await member.close()
    assert.equal((await positions('delete', ...position, '--json')).stdout, '{"deleted":true}\n')
    assert.partialDeepStrictEqual(await positions('delete', ...position), { code: 1 })
    assert.partialDeepStrictEqual(await positions('delete', 'bills.>', '--agent', 'ledger'), { code: 2 })
  })

  it('prints a result and its progress, and keeps the digits of large integers', async () => {
    const big = '{"n":12345678901234567890}'
    assert.equal((await submit('worker', 'big', big)).stdout, 'stored big\n')
    assert.equal((await submit('worker', 'big', big)).stdout, 'duplicate big\n')
    const { code, stdout, stderr } = await run('jobs', 'result', 'worker', 'big', '--progress')
    assert.deepEqual([code, stdout.replace(/\s/g, '')], [0, big])
    assert.equal(stderr, 'progress 1: "a\\u001b[2J\\nstate\\u202e"\n')
    const [progress, record] = lines((await run('jobs', 'result', 'worker', 'big', '--progress', '--json')).stdout)
    assert.deepEqual([progress.progress, record.state], [HOSTILE, 'succeeded'])
  })

  it('has an exit code for each outcome', async () => {
    const outcome = async (...args: string[]) => {
      const { code, stderr } = await run('jobs', ...args, '--json')
      return [code, JSON.parse(stderr).error.code]
    }
    await submit('worker', 'bad', 'fail')
    await submit('nobody', 'idle')
    await submit('worker', 'odd', 'odd')
    assert.deepEqual(await outcome('result', 'worker', 'odd'), [3, 'ERR_UNREPRESENTABLE'])
    assert.deepEqual(await outcome('result', 'worker', 'bad'), [3, 'ERR_TERMINATED'])
    for (const timeout of ['0', '50']) {
      assert.deepEqual(await outcome('result', 'nobody', 'idle', '--timeout', timeout), [4, 'ERR_TIMEOUT'])
    }
    assert.deepEqual(await outcome('retry', 'nobody', 'idle'), [1, 'ERR_CONFLICT'])
    assert.equal((await run('jobs', 'cancel', 'nobody', 'idle')).code, 0)
    assert.deepEqual(await outcome('cancel', 'nobody', 'idle'), [1, 'ERR_CONFLICT'])
    assert.deepEqual(await outcome('result', 'nobody', 'idle'), [3, 'ERR_ABORTED'])
    assert.match((await submit('nobody', 'idle')).stdout, /^duplicate idle \(cancelled; add --rerun/)
    const again = JSON.parse((await submit('nobody', 'idle', '--rerun', '--json')).stdout)
    assert.deepEqual([again.status, again.state], ['stored', 'waiting'])
    for (const command of ['show', 'result', 'cancel', 'retry']) {
      assert.deepEqual(await outcome(command, 'worker', 'unknown'), [1, 'ERR_NO_JOB'])
    }
    assert.deepEqual(await outcome('list', '--state', 'done'), [2, 'ERR_USAGE'])
    assert.equal((await submit('worker', 'everyone', '--all')).code, 2)
  })

  it('filters and limits the list', async () => {
    for (const id of 'abc') await submit('listed', id, ...(id === 'b' ? ['--delay', '1h'] : []))
    const ids = async (...args: string[]) =>
      lines((await run('jobs', 'list', '--agent', 'listed', '--json', ...args)).stdout).map(({ id }) => id)
    assert.deepEqual(await ids('--limit', '0'), ['c', 'b', 'a'])
    assert.deepEqual(await ids('--state', 'scheduled'), ['b'])
    assert.deepEqual(await ids('--limit', '2'), ['c', 'b'])
    assert.match((await run('jobs', '--agent', 'listed', '--limit', '2')).stderr, /newest 2 jobs/)
    assert.equal((await run('jobs', '--agent', 'listed', '--limit', '3')).stderr, '')
  })

  it("escapes control characters in users' text", async () => {
    await node.jobs.schedule('nightly', { cron: '0 2 * * *', agent: 'worker', type: 'a\u202eb' })
    const outputs = [await submit('worker', HOSTILE, 'fail', '--key', HOSTILE)]
    for (const command of ['result', 'show', 'cancel', 'retry'])
      outputs.push(await run('jobs', command, 'worker', HOSTILE))
    for (const command of ['list', 'schedules'])
      outputs.push(await run('jobs', command), await run('jobs', command, '--json'))
    for (const { stdout, stderr } of outputs) {
      assert.match(stdout + stderr, /\\u202e/)
      assert.doesNotMatch(stdout + stderr, /[^\P{Cc}\n]|\u202e|^state\\/mu)
    }
  })
})
