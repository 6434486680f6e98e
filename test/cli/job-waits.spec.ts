import assert from 'node:assert/strict'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { within } from './phoenix.ts'

const HOSTILE = 'a\x1b[2J\nstate'
const DAY = 86_400_000

describe('phoenix jobs with waits and undo', () => {
  const stack = new AsyncDisposableStack()
  const undoing = Promise.withResolvers<void>()
  let node: Node
  let editor: Agent
  let folder: string
  const jobs = (...args: string[]) => within(['jobs', ...args, '--data', folder])
  async function submit(type: string, id: string) {
    await editor.send('editor', null, { type, id, durable: 'replicated', guarantee: { maxRetries: 0 } })
    await until('the wait', async () => (await node.jobs.get('editor', id))?.waitingFor !== undefined)
  }

  before(async () => {
    folder = stack.use(await temporaryFolder()).path
    node = stack.use(await createNode({ dataDir: folder, controlPlane: { expect: 1 } }))
    stack.defer(undoing.resolve)
    editor = await node.agent('editor')
    editor.handle('review', (_, ctx) => ctx.waitFor(['approve', HOSTILE]))
    editor.handle('nap', (_, ctx) => ctx.sleep('cool-off', DAY))
    editor.handle('book', async (_, ctx) => {
      const refusal = Object.assign(new Error(HOSTILE), { details: { seat: 2n ** 64n } })
      await ctx.step('reserve', () => 7, { undo: () => undoing.promise.then(() => Promise.reject(refusal)) })
      await ctx.waitFor('pay')
    })
    await Promise.all([submit('review', 'draft'), submit('nap', 'tired'), submit('book', 'trip')])
  })
  after(() => stack.disposeAsync())

  it('says what a job waits for, and filters by it', async () => {
    assert.equal((await jobs('notify', 'editor', 'draft', 'early')).stdout, 'stored early for draft\n')
    const { stdout } = await jobs('show', 'editor', 'draft')
    assert.match(stdout, /^waits for +notification "approve" or "a\\u001b\[2J\\nstate", no deadline$/m)
    assert.match(stdout, /^unread +1 notification$/m)
    assert.match(stdout, /^unread +"early" with id "call \d+" from \d{4}-\S+, 0 bytes$/m)
    assert.doesNotMatch(stdout, /^(due|reason)/m)
    const listed = async (name: string) => (await jobs('list', '--waiting-for', name)).stdout.trim().split('\n')
    const [head, ...rows] = await listed('cool-off')
    assert.match(head!, /ERROR +WAITING FOR$/)
    assert.match(rows.join('\n'), /^editor +tired .* sleep "cool-off", until \d{4}-\S+$/)
    assert.match((await listed('approve')).join('\n'), /UNREAD +WAITING FOR\neditor +draft .* 1 +notification/)
    assert.equal((await listed('*')).length, 4)
    assert.match((await jobs('result', 'editor', 'tired', '--timeout', '0')).stderr, /^The job waits for sleep/)
  })

  it('notifies a job once per id, and fails if nothing was stored', async () => {
    const notify = async (...args: string[]) => {
      const { code, stdout, stderr } = await jobs('notify', 'editor', ...args, '--json')
      return [code, code === 0 ? JSON.parse(stdout) : JSON.parse(stderr).error.code]
    }
    const receipt = { agent: 'editor', id: 'tired', name: 'poke' }
    for (const status of ['stored', 'duplicate'])
      assert.deepEqual(await notify('tired', 'poke', '--id', 'click-1'), [0, { ...receipt, status }])
    await notify('draft', 'approve', '{"n":12345678901234567890}')
    assert.deepEqual(await node.jobs.result('editor', 'draft'), { name: 'approve', data: { n: 12345678901234567890n } })
    assert.deepEqual(await notify('draft', 'approve'), [1, 'ERR_CONFLICT'])
    assert.deepEqual(await notify('unknown', 'approve'), [1, 'ERR_NO_JOB'])
    assert.deepEqual(await notify('tired', '*'), [1, 'ERR_CONFIG'])
    assert.equal((await jobs('notify', 'editor', 'tired', 'poke', '--id', '')).code, 2)
  })

  it('shows the data of the notifications that a finished job has not taken', async () => {
    await submit('nap', 'late')
    await node.jobs.notify('editor', 'late', HOSTILE, { n: 2n ** 64n }, { id: 'm1' })
    await node.jobs.cancel('editor', 'late')
    const { stdout } = await jobs('show', 'editor', 'late')
    assert.match(stdout, /^unread +"a\\u001b\[2J\\nstate" with id "m1" .*\n +\| .*18446744073709551616/m)
    assert.match((await jobs('show', 'editor', 'late', '--json')).stdout, /"unread":.*"m1".*"0x10000000000000000"/)
  })

  it('shows a job whose unread notifications are too large as JSON [slow]', async function () {
    this.timeout(120_000)
    await submit('nap', 'full')
    for (let i = 0; i < 15; i++) await node.jobs.notify('editor', 'full', 'text', '\x01'.repeat(2 ** 20 - 8))
    const { code, stdout } = await jobs('show', 'editor', 'full')
    assert.deepEqual([code, stdout.match(/too large for the record/g)?.length], [0, 10])
  })

  it('reports an undo while it runs, and its failures', async () => {
    assert.equal(
      (await jobs('cancel', 'editor', 'trip')).stdout,
      'cancelled trip, which ends once its steps are undone\n'
    )
    for (const command of ['cancel', 'retry'])
      assert.match((await jobs(command, 'editor', 'trip')).stderr, /^ERR_CONFLICT: .* is being undone, .*"cancelled"/)
    assert.match((await jobs('list')).stdout, /trip +book +\w+ \(being undone\)/)
    assert.match((await jobs('show', 'editor', 'trip')).stdout, /^undo +running, and the job then ends as cancelled$/m)
    undoing.resolve()
    assert.equal((await jobs('result', 'editor', 'trip')).code, 3)
    const { stdout } = await jobs('show', 'editor', 'trip')
    assert.match(stdout, /^state +cancelled \(undo failed\)$/m)
    assert.match(stdout, /^undo +failed\nnot undone .*\n +\| \w+: .*a\\u001b\[2J\n +\| state$/m)
  })
})
