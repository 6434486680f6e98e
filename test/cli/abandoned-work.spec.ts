import assert from 'node:assert/strict'
import { PassThrough, Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { run } from '../../src/cli/run.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Phoenix } from './phoenix.ts'

describe('a command with a temporary node [slow]', () => {
  it('exits with an error if its call succeeds but its stop abandons the work', async () => {
    await using stack = new AsyncDisposableStack()
    const cwd = stack.use(await temporaryFolder()).path
    const peer = new Phoenix(['start', '--listen', '/ip4/127.0.0.1/tcp/0'], { cwd })
    stack.defer(async () => void (await peer.stop('SIGKILL')))
    const [address] = await peer.printed(/\/ip4\/127\.0\.0\.1\/tcp\/\d+\/p2p\/\w+/)
    let printed = ''
    // The command prints its result before its node stops, so the only peer never confirms the rumour.
    const stdout = new Writable({
      write(line, _encoding, done) {
        printed += line
        peer.process.kill('SIGSTOP')
        done()
      }
    })
    const stderr = new PassThrough()
    const cli = { env: {}, stdin: Readable.from([]), stdout, stderr, signal: new AbortController().signal }
    const code = await run(['gossip', 'spread', 'news', '1', '--ttl', '300000', '--bootstrap', address], cli)
    assert.match(printed, /^spread \S+ to news/)
    assert.match(await text(stderr.end()), /^ERR_ABANDONED: The node has stopped and abandoned 1 rumour\./)
    assert.equal(code, 1)
  })
})
