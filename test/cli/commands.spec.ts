import assert from 'node:assert/strict'
import { chmod, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { type Ended, Phoenix, within } from './phoenix.ts'

const AGENTS = `
export const planner = {
  handle: {
    'plan.make': async (message) => ({ plan: message.data }),
    'plan.watch': async function * () { yield 1; yield 2; yield 3 },
    'plan.never': () => new Promise(() => {}),
    'plan.fail': () => { throw Object.assign(new TypeError('no such plan'), { code: 'ERR_PLAN' }) }
  },
  receive: (message) => { console.error('received', JSON.stringify(message.data)) }
}
const clock = { handle: { now: () => 'noon' } }
export { clock as 'wall-clock' }
export default async (node) => {
  await node.agent('watcher', { handle: { who: () => node.name } })
  const config = await node.consensus('config', { voters: [node.peerId] })
  await config.propose('limits.max', 40)
}
`

describe('the CLI', () => {
  const home = process.cwd()
  let folder: string
  let first: Phoenix
  let second: Phoenix
  let address: string

  const start = (name: string, ...more: string[]) =>
    new Phoenix(
      ['start', '--data', name, '--name', name, '--region', 'eu', '--listen', '/ip4/127.0.0.1/tcp/0', ...more],
      { cwd: folder }
    )
  const phoenix = (args: string[], env: NodeJS.ProcessEnv = {}) => new Phoenix(args, { cwd: folder, env })
  /** Runs in this process. Tests of signals, pipes and process exit use `phoenix`. */
  const done = (...args: string[]): Promise<Ended> => within(args)

  async function json(...args: string[]): Promise<unknown> {
    const { code, stdout, stderr } = await done(...args, '--json')
    assert.equal(code, 0, stderr)
    return JSON.parse(stdout)
  }

  async function failure(
    ...args: string[]
  ): Promise<{ code: number | null; error: { code: string; message: string } }> {
    const { code, stderr } = await done(...args, '--json')
    return { code, error: JSON.parse(stderr).error }
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'phoenix-cli-'))
    process.chdir(folder)
    await writeFile(join(folder, 'agents.mjs'), AGENTS)
    first = start('first', '--agents', './agents.mjs')
    address = (await first.printed(/listening on (\S+)/))[1]!
    await first.printed(/talk to it/)
    second = start('second', '--bootstrap', address)
    await second.printed(/talk to it/)
    await until(
      'the agents of the first node',
      async () => ((await json('agents', '--data', 'second')) as unknown[]).length === 3
    )
    await until('the group', async () => (await done('consensus', '--data', 'first')).stdout.includes('leader'))
  })

  after(async () => {
    process.chdir(home)
    for (const node of [first, second]) {
      const { code, stderr } = await node.stop()
      assert.equal(code, 0, stderr)
    }
    await rm(folder, { recursive: true, force: true })
  })

  describe('with a running node', () => {
    it('rotates and revokes agent keys across the mesh [slow]', async () => {
      assert.match((await done('keys', 'list', '--data', 'second')).stdout, /^no agent has a key yet/)
      const { id } = (await json('keys', 'rotate', 'planner', '--data', 'first')) as { id: string }
      assert.match(
        (await done('keys', 'list', '--data', 'first')).stdout,
        new RegExp(`planner +${id} +ed25519 .* yes\n`)
      )
      assert.match(
        (await done('keys', 'revoke', id, '--data', 'first')).stdout,
        /^\S+ is revoked; the revocation is kept until 2/
      )
      const kept = (await json('keys', 'list', '--data', 'first')) as { id: string; agent: string }[]
      assert.ok(kept.length === 1 && kept[0]!.agent === 'planner' && kept[0]!.id !== id)
      const revoked = async (): Promise<unknown> => json('keys', 'list', '--revoked', '--data', 'second')
      await until('the other node knows', async () => JSON.stringify(await revoked()).includes(id), 60_000)
      assert.equal((await failure('keys', 'rotate', 'nobody', '--data', 'first')).error.code, 'ERR_NO_RESPONDERS')
      assert.equal((await failure('keys', 'revoke', 'nothing', '--data', 'first')).error.code, 'ERR_CONFIG')
    })

    it('spreads rumours and shares maps between nodes [slow]', async () => {
      const spread = await done('gossip', 'spread', 'config.changed', '{"limit":40}', '--data', 'first')
      assert.match(spread.stdout, /^spread \S+ to config\.changed\n$/)
      const heard = await done('gossip', 'listen', 'config.*', '--count', '1', '--data', 'second')
      assert.match(heard.stdout, /^\S+ config\.changed {"limit":40} \d hops? from 12D3\S+\n$/)

      const watching = phoenix(['gossip', 'map', 'flags', '--watch', '--json', '--data', 'second'])
      const first = (...args: string[]) => done('gossip', 'map', 'flags', ...args, '--data', 'first')
      assert.equal((await first()).stdout, 'the map is empty\n')
      assert.equal((await first('dark-mode', 'true')).stdout, 'true\n')
      await watching.printed(/{"key":"dark-mode","value":true,"origin":"12D3/)
      assert.deepEqual(await json('gossip', 'map', 'flags', '--data', 'second'), [{ key: 'dark-mode', value: true }])
      assert.equal((await first('dark-mode', '--delete')).stdout, 'deleted dark-mode\n')
      await watching.printed(/{"key":"dark-mode"}/)
      await watching.stop()
      assert.equal((await first('--delete')).code, 2)
      assert.equal((await first('dark-mode', 'false', '--watch')).code, 2)
    })

    it('prints counters', async () => {
      const counted = (await json('counters', '--data', 'second')) as Record<string, number>
      assert.equal(counted['shed'], 0)
      assert.match((await done('counters', '--data', 'second')).stdout, /^COUNTER +MESSAGES\ndropped +\d/)
    })

    it('shows activity every second', async () => {
      const top = phoenix(['top', '--json', '--count', '2', '--data', 'first'])
      await json('request', 'planner', '1', '--type', 'plan.make', '--data', 'second')
      const { code, stdout } = await top.ended
      const shown = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
      assert.deepEqual([code, shown.length, shown[1].node.name, shown[1].node.peers], [0, 2, 'first', 1])
      assert.ok(shown[1].agents.some(({ agent }: { agent: string }) => agent === 'planner'))
      assert.match(
        (await done('top', '--count', '1', '--data', 'first')).stdout,
        /^NODE +PEERS .*\nfirst +1 .*\n\nAGENT /
      )
    })

    it('lists consensus groups, takes snapshots and transfers leadership', async () => {
      const [status] = (await json('consensus', '--data', 'first')) as Record<string, unknown>[]
      assert.deepEqual([status?.['group'], status?.['role']], ['config', 'leader'])
      assert.match(
        (await done('consensus', 'status', 'config', '--data', 'first')).stdout,
        /^GROUP .*\nconfig +leader +\d/
      )
      assert.match((await done('consensus', 'members', '--data', 'first')).stdout, /\nconfig +12D3\S+ +voter +leads/)
      const taken = (await json('consensus', 'snapshot', '--data', 'first')) as { group: string; index: number }
      assert.equal(taken.group, 'config')
      assert(taken.index > 0)
      assert.equal((await failure('consensus', 'transfer', '--data', 'first')).error.code, 'ERR_CONFIG')
      assert.equal((await done('consensus', 'status', '--data', 'second')).stdout, 'no group is open\n')
      for (const what of ['status', 'members', 'transfer', 'snapshot']) {
        const { code, error } = await failure('consensus', what, 'other', '--data', 'first')
        assert.deepEqual([code, error.code], [1, 'ERR_NO_CONSENSUS'])
        assert.match(error.message, /no group "other"\. Its groups are: "config"/)
      }
    })

    it('lists peers', async () => {
      const [peer] = (await json('peers', '--data', 'second')) as { name: string; region: string; agents: string[] }[]
      assert.equal(peer?.name, 'first')
      assert.equal(peer.region, 'eu')
      assert(peer.agents.includes('planner'))
      assert.match((await done('peers', '--data', 'second')).stdout, /^PEER .*\n12D3\S+ +first +eu/)
    })

    it('hides the internal command agent', async () => {
      await json('send', 'planner', '1', '--data', 'first')
      const [peer] = (await json('peers', '--data', 'second')) as { agents: string[] }[]
      assert.deepEqual(peer?.agents.sort(), ['planner', 'wall-clock', 'watcher'])
    })

    it("reports a joining peer in the node's output", async () => {
      await first.printed(/joined by second, PeerId 12D3/)
      await second.printed(/joined by first, PeerId 12D3/)
    })

    it('lists agents: those exported by name and those of the default export', async () => {
      const agents = (await json('agents', '--data', 'second')) as { name: string }[]
      assert.deepEqual(agents.map(({ name }) => name).sort(), ['planner', 'wall-clock', 'watcher'])
      assert.equal(((await json('agents', 'planner', '--data', 'second')) as unknown[]).length, 1)
      assert.equal((await done('agents', 'nobody', '--data', 'second')).stdout, 'no agent is known\n')
    })

    it('sends requests with JSON, text, file and piped data', async () => {
      const ask = async (...data: string[]) =>
        ((await json('request', 'planner', ...data, '--type', 'plan.make', '--data', 'second')) as { data: unknown })
          .data
      assert.deepEqual(await ask('{"a":1}'), { plan: { a: 1 } })
      assert.deepEqual(await ask('plain words', '--text'), { plan: 'plain words' })
      await writeFile(join(folder, 'job.json'), '[1,2]')
      assert.deepEqual(await ask('@job.json'), { plan: [1, 2] })
      const piped = phoenix(['request', 'planner', '-', '--type', 'plan.make', '--json', '--data', 'second'])
      piped.write('{"piped":true}')
      assert.deepEqual(JSON.parse((await piped.ended).stdout).data, { plan: { piped: true } })
    })

    it('prints a stream of replies, one per line [fast]', async () => {
      const { stdout } = await done(
        'request',
        'planner',
        '--type',
        'plan.watch',
        '--stream',
        '--json',
        '--data',
        'second'
      )
      assert.deepEqual(
        stdout
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line).data),
        [1, 2, 3]
      )
    })

    it('sends, and prints the receipt once the handler has returned', async () => {
      const receipt = (await json('send', 'planner', '{"job":7}', '--data', 'second')) as { status: string; id: string }
      assert.equal(receipt.status, 'delivered')
      await first.printed(/received \{"job":7\}/)
      const all = (await json('send', 'planner', '1', '--all', '--data', 'second')) as unknown[]
      assert.equal(all.length, 1)
    })

    it('stores durable messages, and lists, shows, replays and drops dead letters [slow]', async () => {
      const letters = async (...more: string[]) => {
        const { stdout } = await done('dead-letters', 'list', '--json', '--data', 'second', ...more)
        return stdout.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]))
      }
      assert.equal((await done('dead-letters', '--data', 'second')).stdout, 'no dead letters\n')
      const send = ['send', 'nobody', '{"job":8}', '--durable', '--delivery', 'exactly-once', '--data', 'second']
      const { status, id } = (await json(...send, '--ttl', '1')) as { status: string; id: string }
      assert.equal(status, 'stored')
      await until('a dead letter', async () => (await letters()).length > 0)
      assert.deepEqual(await letters('--agent', 'planner'), [])
      const [letter] = await letters('--agent', 'nobody')
      assert.deepEqual([letter.id, letter.code, letter.data], [id, 'ERR_TTL', { job: 8 }])
      const list = await done('dead-letters', 'list', '--data', 'second')
      assert.match(list.stdout, new RegExp(`^ID .*\n${id} +nobody .* ERR_TTL`))
      assert.deepEqual(await json('dead-letters', 'show', id, '--data', 'second'), letter)
      const shown = await done('dead-letters', 'show', id, '--data', 'second')
      assert.match(shown.stdout, /why +ERR_TTL: .*\n(.*\n)*\{\n {2}"job": 8\n\}/)
      assert.equal((await done('dead-letters', 'replay', id, '--data', 'second')).stdout, `stored ${id}\n`)
      assert.deepEqual(await letters(), [])

      const again = (await json(...send, '--ttl', '1')) as { id: string }
      await until('a dead letter', async () => (await letters()).length > 0)
      assert.equal((await done('dead-letters', 'drop', again.id, '--data', 'second')).stdout, `dropped ${again.id}\n`)
      for (const what of ['show', 'replay', 'drop']) {
        const { code, error } = await failure('dead-letters', what, again.id, '--data', 'second')
        assert.deepEqual([code, error.code], [1, 'ERR_NO_SUCH_LETTER'])
      }
      assert.deepEqual(
        (await failure('send', 'nobody', '1', '--durable', '--bootstrap', address)).error.code,
        'ERR_NO_DATA_DIR'
      )
    })

    it('publishes to a subscription in another process, on another node', async () => {
      const listener = phoenix(['subscribe', 'orders.*.created', '--count', '2', '--json', '--data', 'first'])
      const wait = ['--wait-for', '1', '--timeout', '60000', '--data', 'second']
      const evidence = (await json('publish', 'orders.eu.created', '{"total":120}', ...wait)) as { subscribers: number }
      assert.equal(evidence.subscribers, 1)
      await json('publish', 'orders.us.created', '{"total":80}', ...wait)
      const { code, stdout } = await listener.ended
      assert.equal(code, 0)
      const messages = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
      assert.deepEqual(
        messages.map(({ data }) => data.total),
        [120, 80]
      )
      assert.equal(messages[0].specversion, '1.0')
    })

    it('replays and resumes a durable subscription', async () => {
      for (const total of [1, 2, 3]) {
        await json('publish', 'ledger.eu', `{"total":${total}}`, '--durable', '--data', 'second')
      }
      const subscribe = async (count: string) => {
        const durable = ['--durable', '--name', 'audit', '--from', 'start']
        const { stdout } = await done(
          'subscribe',
          'ledger.>',
          ...durable,
          '--count',
          count,
          '--json',
          '--data',
          'first'
        )
        return stdout
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line).data.total)
      }
      assert.deepEqual(await subscribe('2'), [1, 2])
      assert.deepEqual(await subscribe('1'), [3])
      const { code, error } = await failure('subscribe', 'ledger.>', '--durable', '--data', 'first')
      assert.deepEqual([code, error.code], [1, 'ERR_CONFIG'])
      const beginnings = ['0', '-1', '1.5', 'soon'].map((from) => failure('subscribe', 'ledger.>', `--from=${from}`))
      for (const { code } of await Promise.all(beginnings)) assert.equal(code, 2)
    })

    it('ends a subscription on Ctrl-C with success', async () => {
      const listener = phoenix(['subscribe', 'orders.>', '--data', 'first'])
      await listener.printed(/subscribed to/)
      assert.equal((await listener.stop()).code, 0)
    })

    it('explains a route', async () => {
      const explanation = (await json('explain', 'planner', '--data', 'second')) as Record<
        string,
        { chosen: string; reason: string }
      >
      assert.equal(explanation.transport?.chosen, 'tcp')
      assert(explanation.route?.reason)
      assert.match((await done('explain', 'planner', '--data', 'second')).stdout, /guarantee +at-least-once +\S/)
      const large = ['--size', '70000', '--latency', 'realtime', '--data', 'second']
      const { stdout } = await done('explain', 'planner', ...large)
      assert.match(stdout, /lane +bulk[\s\S]*not taken +datagram +70005 bytes[\s\S]*not taken +quic +switched off/)
    })

    it('explains a sent message by id', async () => {
      const { id } = (await json('send', 'planner', 'once', '--data', 'second')) as { id: string }
      const { stdout } = await done('explain', '--sent', id, '--data', 'second')
      assert.match(stdout, new RegExp(`message +delivered +${id}[\\s\\S]*transport +tcp`))
      assert.equal((await failure('explain', '--sent', 'none', '--data', 'second')).error.code, 'ERR_NO_SUCH_MESSAGE')
      assert.equal((await failure('explain', '--data', 'second')).code, 2)
    })

    it('explains planned and past publications', async () => {
      const { stdout } = await done('explain', '--topic', 'orders.new', '{"total":120}', '--data', 'second')
      assert.match(stdout, /route +local +no other host[\s\S]*topic +orders\.new +0 hosts subscribe/)
      const { id } = (await json('publish', 'orders.new', '1', '--data', 'second')) as { id: string }
      const sent = await done('explain', '--sent', id, '--data', 'second')
      assert.match(sent.stdout, new RegExp(`message +sent +${id}[\\s\\S]*route +local +0 subscriptions known then`))
      assert.equal((await failure('explain', '--topic', 'a', '1', '2', '--data', 'second')).code, 2)
    })

    it('reports local and handler errors with their codes', async () => {
      assert.equal((await failure('request', 'nobody', '--data', 'second')).error.code, 'ERR_NO_RESPONDERS')
      const failed = await failure('request', 'planner', '--type', 'plan.fail', '--data', 'second')
      assert.deepEqual([failed.code, failed.error.code, failed.error.message], [1, 'ERR_PLAN', 'no such plan'])
      const late = await phoenix(['request', 'planner', '--type', 'plan.never', '--timeout', '100', '--data', 'second'])
        .ended
      assert.equal(late.code, 1)
      assert.match(late.stderr, /^ERR_TIMEOUT: /)
    })

    it('names a missing option', async () => {
      assert.match((await done('request', 'planner', '--data', 'second')).stderr, /^ERR_NO_HANDLER: .*--type/)
      const watch = ['request', 'planner', '--type', 'plan.watch', '--data', 'second']
      assert.match((await done(...watch)).stderr, /^ERR_UNSUPPORTED: .*--stream/)
    })

    it('treats an invalid topic as a usage error', async () => {
      for (const command of ['publish', 'subscribe']) {
        const { code, error } = await failure(command, 'a..b', '--data', 'second')
        assert.deepEqual([code, error.code], [2, 'ERR_INVALID_TOPIC'])
      }
    })

    it('refuses a second node on one data folder', async () => {
      const { code, stderr } = await phoenix(['start', '--data', 'first', '--json']).ended
      const { error } = JSON.parse(stderr)
      assert.deepEqual([code, error.code], [1, 'ERR_CONFIG'])
      assert.match(error.message, /another node is running on this data folder/)
    })
  })

  describe('with a temporary node from --bootstrap', () => {
    it('asks an agent', async () => {
      const { code, stdout } = await phoenix(['request', 'wall-clock', '--type', 'now', '--bootstrap', address]).ended
      assert.deepEqual([code, stdout], [0, 'noon\n'])
    })

    it('sends, publishes and lists [slow]', async () => {
      const receipt = (await json('send', 'planner', '"hello"', '--bootstrap', address)) as { status: string }
      assert.equal(receipt.status, 'delivered')
      assert.equal(typeof ((await json('publish', 'a.b', '1', '--bootstrap', address)) as { id: string }).id, 'string')
      const peers = (await json('peers', '--bootstrap', address)) as { name: string }[]
      assert(peers.some(({ name }) => name === 'first'))
    })

    it('accepts an address file and PHOENIX_BOOTSTRAP [slow]', async () => {
      await writeFile(join(folder, 'peers.txt'), `# the first\n${address}\n`)
      assert.equal((await done('request', 'watcher', '--type', 'who', '--bootstrap', 'peers.txt')).stdout, 'first\n')
      const { code } = await within(['agents'], { PHOENIX_BOOTSTRAP: address })
      assert.equal(code, 0)
    })

    it('names the addresses that did not answer [slow]', async () => {
      const { code, error } = await failure('peers', '--bootstrap', '/ip4/127.0.0.1/tcp/1', '--join-timeout', '500')
      assert.deepEqual([code, error.code], [1, 'ERR_BOOTSTRAP'])
      assert.match(error.message, /\/ip4\/127\.0\.0\.1\/tcp\/1/)
      const lonely = start('lonely', '--bootstrap', '/ip4/127.0.0.1/tcp/1')
      await lonely.printed(/ERR_BOOTSTRAP: cannot reach \/ip4\/127\.0\.0\.1\/tcp\/1: .*refused.*; trying again/)
      assert.equal((await lonely.stop()).code, 0)
    })

    it('does not wait for a file that is not there', async () => {
      const { code, error } = await failure('peers', '--bootstrap', 'no-such-file.txt')
      assert.deepEqual([code, error.code], [1, 'ERR_BOOTSTRAP'])
      assert.match(error.message, /no-such-file\.txt cannot be read/)
    })
  })

  describe('without a mesh', () => {
    it('suggests a fix if no node is running', async () => {
      const { code, error } = await failure('peers', '--data', 'nowhere')
      assert.deepEqual([code, error.code], [1, 'ERR_STOPPED'])
      assert.match(error.message, /phoenix start/)
    })

    for (const args of [
      ['nonsense'],
      ['request'],
      ['peers', '--nonsense'],
      ['request', 'a', '--timeout', 'soon'],
      ['start', '--listen', 'here'],
      ['keys', 'export', 'private'],
      []
    ]) {
      it(`answers bad usage with exit code 2: phoenix ${args.join(' ')}`, async () => {
        assert.equal((await within(args)).code, 2)
      })
    }

    it('reports bad usage as JSON', async () => {
      const { error } = JSON.parse((await within(['peers', '--nonsense', '--json'])).stderr)
      assert.deepEqual([error.code, /--nonsense/.test(error.message)], ['ERR_USAGE', true])
    })

    it('prints help with examples, and the version', async () => {
      const help = await within(['request', '--help'])
      assert.equal(help.code, 0)
      assert.match(help.stdout, /Examples:\n {2}\$ phoenix request/)
      assert.match((await done('--version')).stdout, /^\d+\.\d+\.\d+\n$/)
    })

    it('reuses the compile cache in the next command', async () => {
      await phoenix(['--version'], { TMPDIR: folder, NODE_COMPILE_CACHE: undefined }).ended
      assert.notDeepEqual(await readdir(join(folder, 'node-compile-cache')), [])
    })

    it('prints the configuration and where each value came from', async () => {
      const args = ['start', '--print-config', '--name', 'n', '--json']
      const { stdout } = await within(args, { PHOENIX_LIMITS_MESSAGE_BYTES: '2048' })
      const origins = JSON.parse(stdout)
      assert.deepEqual(origins.name, { value: 'n', source: '--name' })
      assert.deepEqual(origins['limits.messageBytes'], { value: 2_048, source: 'PHOENIX_LIMITS_MESSAGE_BYTES' })
      assert.equal(origins['limits.requestTimeout'].source, 'default')
    })

    it("runs alongside the agents module's default export, and exits if it throws", async () => {
      const loop = `export default async (node) => {
        const agent = await node.agent('looping')
        for await (const { data } of agent.subscribe('end')) throw new Error(data)
      }`
      await writeFile(join(folder, 'looping.mjs'), loop)
      const looping = start('looping', '--agents', './looping.mjs')
      await looping.printed(/talk to it/)
      const agents = async () => (await json('agents', '--data', 'looping')) as { name: string }[]
      await until('the agent', async () => (await agents())[0]?.name === 'looping')
      await done('publish', 'end', 'enough', '--data', 'looping')
      const { code, stderr } = await looping.ended
      assert.equal(code, 1)
      assert.match(stderr, /looping\.mjs.* threw: enough/)
    })

    it('names the agents that the default export registers after the node was announced [slow]', async () => {
      const module = `export default async (node) => {
        await new Promise((resolve) => process.once('SIGUSR2', resolve))
        await node.agent('late')
      }`
      await writeFile(join(folder, 'late.mjs'), module)
      const late = start('late', '--agents', './late.mjs')
      await late.printed(/talk to it/)
      late.process.kill('SIGUSR2')
      await late.printed(/^agents: late$/m)
      late.process.kill('SIGTERM')
      assert.equal((await late.ended).code, 0)
    })

    it('names the module and export that cannot be loaded', async () => {
      await writeFile(join(folder, 'wrong.mjs'), 'export const planner = 7')
      const wrong = await failure('start', '--data', 'wrong', '--agents', './wrong.mjs')
      assert.deepEqual([wrong.code, wrong.error.code], [1, 'ERR_CONFIG'])
      assert.match(wrong.error.message, /export planner must be an object with receive, handle or both/)
      assert.match(
        (await failure('start', '--data', 'wrong', '--agents', './missing.mjs')).error.message,
        /missing\.mjs/
      )
      await writeFile(join(folder, 'throwing.mjs'), 'export default () => { throw new Error("no database") }')
      const threw = await failure('start', '--data', 'wrong', '--agents', './throwing.mjs')
      assert.deepEqual([threw.code, threw.error.code], [1, 'ERR_CONFIG'])
      assert.match(threw.error.message, /throwing\.mjs.* threw: no database/)
    })

    it('names the data folder that cannot be created', async () => {
      await writeFile(join(folder, 'taken'), '')
      const { code, error } = await failure('start', '--data', 'taken')
      assert.deepEqual([code, error.code], [1, 'ERR_CONFIG'])
      assert.match(error.message, /taken cannot be made \(EEXIST\)/)
    })

    it('generates, shows and exports an identity, and never replaces one', async () => {
      assert.equal((await failure('keys', 'show', '--data', 'own')).error.code, 'ERR_IDENTITY')
      const made = (await json('keys', 'generate', '--data', 'own')) as { peerId: string }
      assert.deepEqual(await json('keys', '--data', 'own'), made)
      assert.equal((await failure('keys', 'generate', '--data', 'own')).error.code, 'ERR_IDENTITY')
      assert.match((await done('keys', 'export', 'public', '--data', 'own')).stdout, /^-----BEGIN PUBLIC KEY-----\n/)
    })

    it('encrypts the identity with PHOENIX_PASSPHRASE [slow]', async () => {
      const env = { PHOENIX_PASSPHRASE: 'correct horse battery' }
      const made = await within(['keys', 'generate', '--data', 'locked', '--json'], env)
      assert.equal(made.code, 0, made.stderr)
      const { error } = await failure('keys', 'show', '--data', 'locked')
      assert.match(error.message, /is encrypted; give its passphrase/)
      assert.deepEqual(await phoenix(['keys', 'show', '--data', 'locked', '--json'], env).ended, made)
      const shown = await within(['start', '--data', 'locked', '--print-config'], env)
      assert.match(shown.stdout, /security\.passphrase +"\(secret\)" +PHOENIX_PASSPHRASE/)
      assert.ok(!shown.stdout.includes(env.PHOENIX_PASSPHRASE))
    })

    it('measures this machine [slow]', async () => {
      const { results } = (await json('bench', '--duration', '100')) as { results: { value: number }[] }
      assert.equal(results.length, 4)
      assert(results.every(({ value }) => value > 0))
    })

    needs('bash').it('generates valid bash completion for every command', async () => {
      const { stdout } = await within(['completion', 'bash'])
      const { spawnSync } = await import('node:child_process')
      const probe = `${stdout}\nCOMP_WORDS=(phoenix sub) COMP_CWORD=1; _phoenix; echo "\${COMPREPLY[@]}"; COMP_WORDS=(phoenix send --del) COMP_CWORD=2; _phoenix; echo "\${COMPREPLY[@]}"`
      const { stdout: completed } = spawnSync('bash', ['-c', probe], { encoding: 'utf8' })
      assert.equal(completed, 'subscribe\n--delivery --delay\n')
      for (const shell of ['zsh', 'fish']) assert.match((await within(['completion', shell])).stdout, /subscribe/)
    })
  })

  describe('doctor', () => {
    interface Finding {
      check: string
      status: string
      found: string
      remedy: string
    }
    async function findings(...args: string[]): Promise<{ code: number | null; findings: Finding[] }> {
      const { code, stdout } = await done('doctor', ...args, '--json')
      return { code, findings: JSON.parse(stdout) }
    }

    it('passes for a running node and reaches its bootstrap peer', async () => {
      const { code, findings: found } = await findings('--data', 'second', '--bootstrap', address)
      assert.equal(code, 0, JSON.stringify(found))
      assert.match(found.find(({ check }) => check === 'bootstrap')?.found ?? '', /answers as 12D3/)
    })

    it('reports each problem with a remedy, and fails', async () => {
      const taken = createServer()
      await new Promise<void>((resolve) => taken.listen(0, '127.0.0.1', resolve))
      const { port } = taken.address() as { port: number }
      await json('keys', 'generate', '--data', 'ill')
      await chmod(join(folder, 'ill', 'identity.key'), 0o644)
      const listen = `/ip4/127.0.0.1/tcp/${port}`
      const { code, findings: found } = await findings(
        '--data',
        'ill',
        '--listen',
        listen,
        '--bootstrap',
        '/ip4/127.0.0.1/tcp/1'
      )
      taken.close()
      assert.equal(code, 1)
      const failed = found.filter(({ status }) => status === 'failure')
      assert.deepEqual(
        failed.map(({ check }) => check),
        ['identity', `port ${port}`, 'bootstrap']
      )
      assert(failed.every(({ remedy }) => remedy !== ''))
      assert.match(failed[0]?.remedy ?? '', /^chmod 600 /)
    })

    it('finds a corrupt identity', async () => {
      await json('keys', 'generate', '--data', 'corrupt')
      await writeFile(join(folder, 'corrupt', 'identity.key'), 'nonsense')
      const { code, findings: found } = await findings('--data', 'corrupt', '--listen', '/ip4/127.0.0.1/tcp/0')
      assert.equal(code, 1)
      assert.equal(found.find(({ check }) => check === 'identity')?.status, 'failure')
    })
  })
})
