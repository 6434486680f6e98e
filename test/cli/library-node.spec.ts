import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { lockFolder } from '../../src/storage/folder/folder-lock.ts'
import { connectControl } from '../../src/system/control/client.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { recordingLogger } from '../kit/logger.ts'
import { within } from './phoenix.ts'

const LOCAL_COMMANDS = [
  'dead-letters list',
  'dead-letters show job',
  'dead-letters replay job',
  'dead-letters drop job',
  'counters',
  'top --count 1',
  'consensus status',
  'consensus members',
  'consensus transfer',
  'consensus snapshot',
  'auth',
  'auth check planner request ledger',
  'auth delegate planner helper peer ledger',
  'explain --sent job'
].map((line) => line.split(' '))

describe('commands and the node of a program', () => {
  for (const [kind, name] of [
    ['short', 'data'],
    ['very long', 'x'.repeat(150)]
  ] as const) {
    it(`meet in a data folder with a ${kind} path, until the node stops`, async () => {
      await using folder = await temporaryFolder()
      const dataDir = join(folder.path, name)
      await using node = await createNode({ dataDir })
      const worker = await node.agent('worker', { receive: (_, ctx) => ctx.term('no') })
      const { settled } = await worker.send('worker', 1, { id: 'job-7', durable: true })
      await assert.rejects(settled)
      assert.match((await within(['dead-letters', '--data', dataDir])).stdout, /job-7 +worker/)
      assert.equal((await stat(join(dataDir, 'control.sock'))).mode & 0o077, 0)
      await using client = (await connectControl(dataDir))!
      const publications = client.stream('subscribe', { pattern: 'news' })
      await publications.next()
      const ended = publications.next().catch(() => ({ done: true }))
      await node.stop()
      assert.equal((await ended).done, true)
      assert.deepEqual(
        (await readdir(dataDir)).filter((entry) => entry.endsWith('.sock')),
        []
      )
      assert.match((await within(['peers', '--data', dataDir])).stderr, /no node is running.*start that program/)
    })
  }

  it("list the node's own dead letters, and then fail, while the voters are away [slow]", async () => {
    await using folder = await temporaryFolder()
    const dataDir = join(folder.path, 'node')
    await using voter = await createNode({ dataDir: join(folder.path, 'voter'), controlPlane: { expect: 1 } })
    await using node = await createNode({ dataDir, bootstrap: voter.multiaddrs })
    const worker = await node.agent('worker', { receive: (_, ctx) => ctx.term('no') })
    await worker.publish('orders', 1, { durable: 'replicated', timeout: 60_000 })
    await assert.rejects((await worker.send('worker', 1, { id: 'job-7', durable: true })).settled)
    await voter.stop()
    const { stdout, stderr } = await within(['dead-letters', '--data', dataDir])
    assert.match(stdout, /job-7 +worker/)
    assert.match(stderr, /ERR_NO_QUORUM: The list lacks dead letters/)
  })

  it('use a socket that does not keep the program alive', async () => {
    await using folder = await temporaryFolder()
    const program = `
      const { serveCommands } = await import(${JSON.stringify(import.meta.resolve('../../src/node/commands.ts'))})
      await serveCommands(${JSON.stringify(folder.path)}, { peers: () => [] })
      process.stdin.resume()
      console.log('started')`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['pipe', 'pipe', 'inherit'],
      timeout: 60_000
    })
    using _ = { [Symbol.dispose]: () => void child.kill('SIGKILL') }
    const exited = once(child, 'exit')
    await once(child.stdout, 'data')
    await using client = (await connectControl(folder.path))!
    assert.deepEqual(await client.call('peers', {}), [])
    child.stdin.end()
    assert.deepEqual(await exited, [0, null])
  })

  it('both say so if the control socket cannot be opened', async () => {
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'control.sock'), '')
    const { logger, entries } = recordingLogger()
    await using node = await createNode({ dataDir: folder.path, logger })
    assert.equal(node.state, 'started')
    assert.equal(entries('control-unavailable').length, 1)
    assert.match((await within(['peers', '--data', folder.path])).stderr, /no control socket.*control-unavailable/)
  })

  it('say that the folder is locked, if it has no control socket', async () => {
    await using folder = await temporaryFolder()
    await using _lock = await lockFolder(folder.path)
    for (const command of ['peers', 'counters']) {
      const { code, stderr } = await within([command, '--data', folder.path])
      assert.equal(code, 1)
      assert.match(stderr, /^ERR_UNSUPPORTED: A process is using the data folder .* has no control socket/)
    }
  })

  it("never report a temporary node's empty state as that of the program", async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode()
    const address = String(node.multiaddrs[0])
    for (const command of LOCAL_COMMANDS) {
      const flagged = await within([...command, '--bootstrap', address])
      assert.deepEqual([flagged.code, flagged.stdout], [2, ''], command.join(' '))
      assert.match(flagged.stderr, /Use --data instead of --bootstrap/)
      const inherited = await within(command, { PHOENIX_BOOTSTRAP: address, PHOENIX_DATA: folder.path })
      assert.deepEqual([inherited.code, inherited.stdout], [1, ''], command.join(' '))
      assert.match(inherited.stderr, /needs a running node.*start that program/)
    }
  })
})
