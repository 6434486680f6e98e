import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { Phoenix, within } from './phoenix.ts'

const AGENTS = `
export const worker = {
  receive: async ({ data }, { signal }) => {
    console.log('started ' + data)
    if (data === 'hang') await new Promise(() => {})
    if (data === 'wait') await new Promise((resolve) => signal.addEventListener('abort', resolve))
    console.log('finished ' + data)
  },
  handle: { status: () => 'ok', fail: function buggyHandler() { throw new Error('bad \\x1b[2J') } }
}
export default (node) => node.agent('worker', { handle: { status: () => 'also ok' }, receive: worker.receive })
`

describe('the job commands', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let node: Phoenix
  const run = (...args: string[]) => within([...args, '--data', join(folder.path, 'data')])
  const start = async (...args: string[]) => {
    node = new Phoenix(['start', '--agents', './agents.mjs', ...args], { cwd: folder.path })
    await node.printed(/talk to it/)
  }

  before(async () => {
    folder = await temporaryFolder()
    await writeFile(join(folder.path, 'agents.mjs'), AGENTS)
    await start()
  })
  after(async () => {
    await node.stop('SIGKILL')
    await folder[Symbol.asyncDispose]()
  })

  it('gather prints one line per instance and fails if any instance does', async () => {
    const { code, stdout } = await run('gather', 'worker', '--type', 'status', '--json')
    const replies = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).reply.data)
    assert.deepEqual([code, replies.sort()], [0, ['also ok', 'ok']])
    const failed = await run('gather', 'worker', '--type', 'fail')
    assert.equal(failed.code, 1)
    assert.match(failed.stdout, /ERR_HANDLER: bad \\u001b\[2J/)
  })

  it('start logs the stack of a handler that throws', async () => {
    await run('gather', 'worker', '--type', 'fail')
    await node.printed(/error: handler-failed: .*bad \\u001b\[2J\n.*\n.*buggyHandler/)
  })

  it('cancel aborts a running handler', async () => {
    await run('send', 'worker', 'wait', '--durable', '--id', 'running')
    await node.printed(/started wait/)
    assert.equal((await run('cancel', 'running')).code, 0)
    await node.printed(/finished wait/)
  })

  it('reject bad times, and scheduling through a temporary node', async () => {
    for (const flags of [
      ['--delay', 'soon'],
      ['--at', '5'],
      ['--at', '2030-02-30T09:00Z'],
      ['--delay', '1', '--at', '2030-01-01T09:00Z']
    ]) {
      assert.equal((await run('send', 'worker', ...flags)).code, 2, flags.join(' '))
    }
    const { stderr } = await within(['send', 'worker', '--delay', '1', '--bootstrap', join(folder.path, 'peers')])
    assert.match(stderr, /^ERR_USAGE: .*keeps running/)
  })

  it('keep durable scheduled sends across kill -9, and cancel them', async () => {
    assert.equal((await run('send', 'worker', '--delay', '40d', '--id', 'a')).stdout, 'stored a\n')
    assert.equal((await run('send', 'worker', '--delay', '40d', '--id', 'b', '--durable')).stdout, 'stored b\n')
    await run('send', 'worker', 'later', '--durable', '--at', new Date(Date.now() + 4_000).toISOString())
    await node.stop('SIGKILL')
    await start('--drain-timeout', '1h')
    await node.printed(/finished later/)
    assert.equal((await run('cancel', 'b')).stdout, 'cancelled b\n')
    assert.match((await run('cancel', 'b')).stderr, /^ERR_NO_SUCH_MESSAGE/)
  })

  it('exit with an error if the stop abandons work', async () => {
    await node.stop('SIGKILL')
    await start('--drain-timeout', '200')
    const sending = run('send', 'worker', 'hang')
    await node.printed(/started hang/)
    const { code, stderr } = await node.stop('SIGTERM')
    await sending
    await start('--drain-timeout', '1h')
    assert.equal(code, 1)
    assert.match(stderr, /ERR_ABANDONED: The node has stopped and abandoned 1 message\./)
  })

  it('stop draining on a second signal, or at --drain-timeout [slow]', async () => {
    const hang = async () => {
      await run('send', 'worker', 'hang', '--delivery', 'at-most-once')
      await node.printed(/started hang/)
    }
    await hang()
    node.process.kill('SIGTERM')
    await node.printed(/stopping/)
    assert.equal((await node.stop('SIGTERM')).code, 1)
    await start('--drain-timeout', '200')
    await hang()
    assert.equal((await node.stop('SIGTERM')).code, 0)
  })
})
