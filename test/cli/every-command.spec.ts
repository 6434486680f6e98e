import assert from 'node:assert/strict'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import type { Command } from 'commander'
import type { Cli } from '../../src/cli/cli.ts'
import { createProgram } from '../../src/cli/program.ts'
import { run } from '../../src/cli/run.ts'
import { type Agent, createNode, type KeyValueGroup, type Node } from '../../src/index.ts'
import { FIXTURE, INFO } from '../gateways/mcp/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { ticketMesh } from '../security/hosts/kit.ts'
import { within } from './phoenix.ts'

/** A command that runs in this process, with streams and an interrupt signal of its own. */
class Running {
  readonly stdin = new PassThrough()
  readonly ended: Promise<number>
  readonly #interruption = new AbortController()
  #output = ''
  #hasEnded = false

  constructor(args: string[]) {
    const output = new PassThrough().setEncoding('utf8').on('data', (text: string) => (this.#output += text))
    const cli = { env: {}, stdin: this.stdin, stdout: output, stderr: output, signal: this.#interruption.signal }
    this.ended = run(args, cli).finally(() => (this.#hasEnded = true))
  }

  async printed(pattern: RegExp): Promise<RegExpMatchArray> {
    await until(`${pattern}`, () => this.#hasEnded || pattern.test(this.#output))
    assert.match(this.#output, pattern)
    return this.#output.match(pattern)!
  }

  async exits(code: number, pattern: RegExp): Promise<RegExpMatchArray> {
    assert.equal(await this.ended, code, this.#output)
    return this.printed(pattern)
  }

  async interrupt(): Promise<number> {
    this.#interruption.abort()
    return this.ended
  }
}

/** The commands that do something, as opposed to those that only group others. */
function commandsOf(parent: Command, path: string[] = []): string[] {
  return parent.commands.flatMap((command) => {
    const own = [...path, command.name()]
    const acts = command.commands.length === 0 || command.options.length > 0
    return [...(acts ? [own.join(' ')] : []), ...commandsOf(command, own)]
  })
}

/** Runs the command under test with these arguments. */
type Phoenix = (...args: string[]) => Running

describe('every command, against a live node [slow]', () => {
  const stack = new AsyncDisposableStack()
  const WAIT = { timeout: 60_000 }
  const PATIENT = ['--timeout', '1m']
  let folder: string
  let node: Node
  let other: Node
  let worker: Agent
  let data: string[]
  /** Selects the running node, and then a temporary one. */
  let sessions: string[][]

  const path = (name: string): string => join(folder, name)
  const peer = (one: Node): string => String(one.peerId)
  const phoenix = (...args: string[]): Running => {
    const running = new Running(args)
    stack.defer(async () => void (await running.interrupt()))
    return running
  }

  async function deadLetter(id: string): Promise<string> {
    await assert.rejects((await worker.send('worker', 'poison', { id, durable: true, ...WAIT })).settled)
    return id
  }

  async function submit(agent: string, id: string, session = data): Promise<void> {
    const args = [agent, '21', '--type', 'double', '--replicated', '--id', id]
    await phoenix('send', ...args, ...PATIENT, ...session).exits(0, /^stored /)
  }

  async function openGroup(name: string, ...voters: Node[]): Promise<KeyValueGroup> {
    const [group] = await Promise.all([node, other].map((one) => one.consensus(name, { voters: voters.map(peer) })))
    await group!.propose('x', 1, WAIT)
    return group!
  }

  async function stoppedCopy(name: string): Promise<string[]> {
    await node.backup(path(`${name}.tar.gz`))
    await phoenix('data', 'restore', path(`${name}.tar.gz`), '--data', path(name)).exits(0, /Restored \d+ files/)
    return ['--data', path(name)]
  }

  async function authority(name: string): Promise<string[]> {
    await phoenix('certificates', 'create', '--folder', path(name)).exits(0, /\.crt/)
    return ['--folder', path(name)]
  }

  /** Runs a command that prints the same through the running node and through a temporary one. */
  const inBothSessions =
    (pattern: RegExp, ...args: string[]) =>
    async (command: Phoenix) => {
      for (const session of sessions) await command(...args, ...session).exits(0, pattern)
    }

  before(async () => {
    folder = stack.use(await temporaryFolder()).path
    node = stack.use(
      await createNode({
        name: 'main',
        dataDir: path('data'),
        controlPlane: { expect: 1 },
        observability: { tracing: { sample: 1 } }
      })
    )
    other = stack.use(await createNode({ name: 'other', bootstrap: node.multiaddrs }))
    await Promise.all([node.ready(WAIT), other.ready(WAIT)])
    worker = await node.agent('worker', {
      handle: { double: ({ data }) => 2 * (data as number) },
      receive: ({ data }, ctx) => (data === 'poison' ? ctx.term('no') : undefined)
    })
    await openGroup('config', node)
    data = ['--data', path('data')]
    sessions = [data, ['--bootstrap', String(node.multiaddrs[0]), '--join-timeout', '1m']]
  })
  after(() => stack.disposeAsync())

  const CASES: Record<string, (command: Phoenix) => Promise<unknown>> = {
    init: (command) => command(path('project')).exits(0, /Wrote .*phoenix\.yaml/),
    start: async (command) => {
      await command(...data).exits(1, /another node is running/)
      const started = command('--data', path('started'), '--bootstrap', String(node.multiaddrs[0]), '--name', 'third')
      await started.printed(/talk to it/)
      await until('the node to join', () => node.peers().some(({ name }) => name === 'third'))
      await phoenix('auth', '--data', path('started')).exits(0, /no rules/)
      assert.equal(await started.interrupt(), 0)
    },
    peers: inBothSessions(/ other /),
    agents: inBothSessions(/worker/),
    describe: inBothSessions(/double/, 'worker'),
    request: inBothSessions(/^42$/m, 'worker', '21', '--type', 'double', ...PATIENT),
    gather: inBothSessions(/ 42$/m, 'worker', '21', '--type', 'double', ...PATIENT),
    send: inBothSessions(/acknowledged|processed|delivered/, 'worker', '1', ...PATIENT),
    cancel: async (command) => {
      await phoenix('send', 'worker', '1', '--delay', '1h', '--id', 'later', ...data).exits(0, /later/)
      await command('later', ...data).exits(0, /cancelled later/)
    },
    'jobs list': async (command) => {
      await submit('nobody', 'listed')
      await inBothSessions(/nobody +listed +double +waiting/, '--agent', 'nobody', ...PATIENT)(command)
    },
    'jobs show': async (command) => {
      await submit('nobody', 'shown')
      await inBothSessions(/^state +waiting$.*^data +21$/ms, 'nobody', 'shown', ...PATIENT)(command)
    },
    'jobs result': async (command) => {
      for (const [i, session] of sessions.entries()) {
        await submit('worker', `doubled-${i}`, session)
        await command('worker', `doubled-${i}`, ...session).exits(0, /^42$/m)
      }
    },
    'jobs notify': async (command) => {
      await submit('nobody', 'notified')
      await inBothSessions(/^stored approve for notified/, 'nobody', 'notified', 'approve', '1', ...PATIENT)(command)
    },
    'jobs cancel': async (command) => {
      for (const [i, session] of sessions.entries()) {
        await submit('nobody', `cancelled-${i}`)
        await command('nobody', `cancelled-${i}`, ...PATIENT, ...session).exits(0, /^cancelled /)
        assert.equal((await node.jobs.get('nobody', `cancelled-${i}`, WAIT))?.state, 'cancelled')
      }
    },
    'jobs retry': async (command) => {
      await submit('nobody', 'retried')
      for (const session of sessions) {
        assert.equal(await node.jobs.cancel('nobody', 'retried', WAIT), true)
        await command('nobody', 'retried', ...PATIENT, ...session).exits(0, /^retried /)
      }
    },
    'jobs failures': inBothSessions(/no failed jobs/, '--agent', 'nobody', ...PATIENT),
    'jobs cancel-all': async (command) => {
      for (const [i, session] of sessions.entries()) {
        await submit('swept', `job-${i}`)
        await command('--agent', 'swept', ...PATIENT, ...session).exits(0, /^cancelled 1 job$/m)
      }
    },
    'jobs retry-all': inBothSessions(/^retried 0 jobs/, '--agent', 'nobody', ...PATIENT),
    'jobs purge': inBothSessions(/^would have purged \d+ job/, '--all', '--dry-run', ...PATIENT),
    'jobs pause': inBothSessions(/paused/, 'halted', ...PATIENT),
    'jobs resume': inBothSessions(/no such pause/, 'nobody', ...PATIENT),
    'jobs pauses': async (command) => {
      await node.jobs.pause('held', WAIT)
      await inBothSessions(/^held +\(all\)/m, ...PATIENT)(command)
    },
    'jobs counts': async (command) => {
      await submit('counted', 'counted')
      await inBothSessions(/^counted +0 +1 +0/m, ...PATIENT)(command)
    },
    'jobs limit': inBothSessions(/^(limited|unchanged)/, '--agent', 'capped', '--concurrency', '2', ...PATIENT),
    'jobs unlimit': inBothSessions(/^no such limit/, '--agent', 'nobody', ...PATIENT),
    'jobs lift-holds': inBothSessions(/^no such hold/, '--agent', 'nobody', ...PATIENT),
    'jobs limits': async (command) => {
      await node.jobs.limit({ resource: 'tokens' }, { rate: 5, ...WAIT })
      await inBothSessions(/^resource "tokens" +0 +0 +rate 5 per 1000 ms/m, ...PATIENT)(command)
    },
    'jobs schedules declare': inBothSessions(
      /^name +declared/m,
      'declared',
      'nobody',
      '--cron',
      '0 2 1 1 *',
      ...PATIENT
    ),
    'jobs schedules show': async (command) => {
      await node.jobs.schedule('shown', { cron: '0 2 1 1 *', agent: 'nobody', data: 7n, ...WAIT })
      await inBothSessions(/^data +7$/m, 'shown', ...PATIENT)(command)
    },
    'jobs schedules run': async (command) => {
      await node.jobs.schedule('early', { cron: '0 2 1 1 *', agent: 'nobody', overlap: 'allow', ...WAIT })
      await inBothSessions(/^stored /, 'early', ...PATIENT)(command)
    },
    'jobs schedules delete': async (command) => {
      for (const session of sessions) {
        await node.jobs.schedule('gone', { cron: '0 2 1 1 *', agent: 'nobody', ...WAIT })
        await command('gone', ...PATIENT, ...session).exits(0, /^deleted/)
      }
    },
    'jobs schedules list': async (command) => {
      await node.jobs.schedule('yearly', { cron: '0 2 1 1 *', agent: 'nobody', ...WAIT })
      await inBothSessions(/yearly +0 2 1 1 \* +UTC +nobody .*-01-01T02:00/, ...PATIENT)(command)
    },
    'positions declare': inBothSessions(/declared|already exists/, 'idle', '--queue', 'declared', ...PATIENT),
    'positions list': async (command) => {
      await node.positions.declare({ queue: 'listed', pattern: 'idle' }, WAIT)
      await inBothSessions(/queue +listed +- +idle +0/, ...PATIENT)(command)
    },
    'positions delete': async (command) => {
      for (const session of sessions) {
        await node.positions.declare({ queue: 'deleted', pattern: 'idle' }, WAIT)
        await command('idle', '--queue', 'deleted', ...PATIENT, ...session).exits(0, /deleted/)
      }
    },
    publish: async (command) => {
      await using subscription = worker.subscribe('news')
      await subscription.ready
      const publications = subscription[Symbol.asyncIterator]()
      for (const session of sessions) {
        const publishing = command('news', '7', '--wait-for', '1', ...PATIENT, ...session)
        assert.equal((await publications.next()).value.data, 7)
        await publishing.exits(0, /news/)
      }
    },
    subscribe: async (command) => {
      for (const [i, session] of sessions.entries()) {
        const subscribed = command(`alerts.${i}`, '--count', '1', ...session)
        await worker.publish(`alerts.${i}`, 'fire', { waitFor: { subscribers: 1 }, ...WAIT })
        await subscribed.exits(0, /fire/)
      }
    },
    explain: async (command) => {
      await inBothSessions(new RegExp(`member +${peer(node)}`), 'worker')(command)
      const { id } = await worker.send('worker', 1, WAIT)
      await command('--sent', id, ...data).exits(0, new RegExp(id))
    },
    'dead-letters list': async (command) => {
      await deadLetter('listed')
      await command(...data).exits(0, /listed +worker/)
    },
    'dead-letters show': async (command) => command(await deadLetter('shown'), ...data).exits(0, /ERR_TERMINATED/),
    'dead-letters replay': async (command) => command(await deadLetter('again'), ...data).exits(0, /^\w+ again$/m),
    'dead-letters drop': async (command) => command(await deadLetter('gone'), ...data).exits(0, /dropped gone/),
    'consensus status': (command) => command('config', ...data).exits(0, /config +leader/),
    'consensus members': (command) => command('config', ...data).exits(0, /voter +leads/),
    'consensus transfer': async (command) => {
      await openGroup('transferred', node, other)
      await command('transferred', ...data).exits(0, /transferred leadership/)
    },
    'consensus safe-to-stop': async (command) => {
      await command(...data).exits(1, /"config" has 0 of 1 voters.*not safe/s)
      await command('--json', ...data).exits(1, /^\{"safe":false,"reasons":\["/)
    },
    'consensus snapshot': (command) => command('config', ...data).exits(0, /snapshot at index/),
    'consensus add': async (command) => {
      const group = await openGroup('grown', node)
      await command('grown', peer(other), ...data).exits(0, /grown: added .*Prefer an odd number/s)
      assert.deepEqual(group.status().voters, [peer(node), peer(other)])
      await command('typo', peer(other), ...data).exits(1, /no group "typo". Its groups are: .*grown/)
    },
    'consensus remove': async (command) => {
      await openGroup('shrunk', node, other)
      await command('shrunk', peer(other), ...data).exits(0, /shrunk: removed/)
      await command('shrunk', peer(other), ...data).exits(0, /nothing to change/)
      await command('shrunk', peer(node), ...data).exits(1, /is the last voter/)
    },
    'consensus replace': async (command) => {
      const group = await openGroup('moved', other)
      await command('moved', peer(other), peer(node), ...data).exits(0, /moved: replaced/)
      assert.deepEqual(group.status().voters, [peer(node)])
    },
    'consensus recover': async (command) => {
      await command('config', '--yes', ...data).exits(1, /node is running/)
      await command('config', '--yes', ...(await stoppedCopy('survivor'))).exits(0, /Recovered "config"/)
    },
    'gossip spread': async (command) => {
      for (const [i, session] of sessions.entries()) {
        await command(`rumour.${i}`, 'true', ...session).exits(0, /^spread /)
        for await (const { message } of other.gossip.listen(`rumour.${i}`)) {
          assert.equal(message.data, true)
          break
        }
      }
    },
    'gossip listen': async (command) => {
      await node.gossip.spread('weather', 'rain', { ttl: 300_000 })
      await inBothSessions(/weather rain/, 'weather', '--count', '1')(command)
    },
    'gossip map': async (command) => {
      await command('flags', 'dark', 'true', ...data).exits(0, /true/)
      await inBothSessions(/dark +true/, 'flags')(command)
      // The write would end with the temporary node.
      await command('unheld', 'dark', 'true', ...sessions[1]!).exits(1, /abandoned 1 map write/)
    },
    'mcp serve': async (command) => {
      const served = command('--expose', 'worker', ...data)
      const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: INFO }
      served.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })}\n`)
      await served.printed(/serverInfo/)
      served.stdin.end(`${JSON.stringify({ jsonrpc: '2.0', id: 2, method: 'tools/list' })}\n`)
      await served.exits(0, /double/)
    },
    'mcp host': async (command) => {
      const host = command('tools', '--bootstrap', String(node.multiaddrs[0]), '--', FIXTURE.command, ...FIXTURE.args)
      await until('the hosted agent', () => node.agents('tools').length > 0)
      assert.equal(await host.interrupt(), 0)
    },
    auth: (command) => command(...data).exits(0, /no rules/),
    'auth check': (command) => command('planner', 'request', 'worker', ...data).exits(0, /^allowed/),
    'auth delegate': (command) => command('worker', 'helper', peer(other), 'ledger', ...data).exits(0, /^\S{100,}$/m),
    bench: (command) => command('--duration', '1').exits(0, /requests\/s/),
    counters: (command) => command(...data).exits(0, /COUNTER +MESSAGES/),
    top: (command) => command('--count', '1', ...data).exits(0, /main .*worker/s),
    trace: async (command) => {
      await worker.request('worker', 1, { type: 'double', ...WAIT })
      for (const session of sessions) {
        const [id] = await command(...session).exits(0, /^[\da-f]{32}(?= .*worker)/m)
        await command(id, ...session).exits(0, /worker/)
      }
    },
    dashboard: async (command) => {
      const served = command(...data)
      const url = new URL((await served.printed(/^http:\S+/))[0])
      const headers = { authorization: `Bearer ${url.searchParams.get('token')}`, 'content-type': 'application/json' }
      const answer = await fetch(new URL('/api/contract', url), { method: 'POST', headers, body: '{"name":"worker"}' })
      assert.match(await answer.text(), /double/)
      assert.equal(await served.interrupt(), 0)
    },
    doctor: (command) => command(...data).exits(0, /^ok +data folder/m),
    'data backup': (command) => command(path('node.tar.gz'), ...data).exits(0, /Backed up \d+ files/),
    'data restore': async (command) => {
      await stoppedCopy('restored')
      await command(path('restored.tar.gz'), ...data).exits(1, /not empty/)
    },
    'data verify': (command) => command(...data).exits(0, /No damage/),
    'data repair': async (command) => {
      await command(...data).exits(1, /node is running/)
      await command(...(await stoppedCopy('repaired'))).exits(0, /No damage found/)
    },
    'keys show': (command) => command(...data).exits(0, new RegExp(peer(node))),
    'keys generate': async (command) => {
      await command(...data).exits(1, /identity/)
      await command('--data', path('generated')).exits(0, /PeerId +12D3/)
    },
    'keys export': (command) => command('public', ...data).exits(0, /BEGIN PUBLIC KEY/),
    'keys list': async (command) => {
      const { id } = await node.keys.rotate('worker')
      await command(...data).exits(0, new RegExp(id))
    },
    'keys rotate': (command) => command('worker', ...data).exits(0, /worker has a new key/),
    'keys revoke': async (command) =>
      command(...data, '--', (await node.keys.rotate('worker')).id).exits(0, /is revoked/),
    'keys swarm': (command) => command().exits(0, /^[\da-f]{64}$/m),
    'certificates create': () => authority('created'),
    'certificates issue': async (command) =>
      command('web', 'localhost', ...(await authority('issuer'))).exits(0, /web\.crt/),
    'certificates revoke': async (command) => {
      const issuer = await authority('revoker')
      const [file] = await phoenix('certificates', 'issue', 'web', 'localhost', ...issuer).exits(0, /^.*web\.crt$/m)
      await command(file, ...issuer).exits(0, /^revoked /)
    },
    invite: async (command) => {
      await using mesh = await ticketMesh()
      const given = ['--data', mesh.folder('cloud'), '--reusable', '--expires', '2d', '--address', 'wss://a.example/b']
      await command(...given).exits(0, /any number of hosts.*\n.*a\.example/)
      assert.match((await within(['invite', ...given])).stdout, /^phxticket1_[\w-]+\n$/)
      await command(...data).exits(1, /--create-mesh/)
    },
    'hosts list': async (command) => {
      await using mesh = await ticketMesh()
      await mesh.add('laptop', { role: 'worker' })
      await command('--data', mesh.folder('cloud')).exits(0, /^laptop +worker +now +20/m)
    },
    'hosts remove': async (command) => {
      await using mesh = await ticketMesh()
      await mesh.add('laptop', { reusable: true })
      await command('laptop', '--data', mesh.folder('cloud')).exits(0, /^removed laptop .*\n.*still admits/)
    },
    'tickets list': async (command) => {
      await using mesh = await ticketMesh()
      await mesh.ticket()
      await command('--data', mesh.folder('cloud')).exits(0, /^\w{12} +member +valid +0 of 1/m)
    },
    'tickets withdraw': async (command) => {
      await using mesh = await ticketMesh()
      await command(await mesh.ticket(), '--remove-hosts', '--data', mesh.folder('cloud')).exits(0, /removed 0 hosts/)
    },
    completion: (command) => command('bash').exits(0, /replace/)
  }

  it('has a case here', () => {
    const stream = new PassThrough()
    const cli: Cli = { env: {}, stdin: stream, stdout: stream, stderr: stream, signal: new AbortController().signal }
    assert.deepEqual(Object.keys(CASES).toSorted(), commandsOf(createProgram(cli)).toSorted())
  })

  for (const [name, test] of Object.entries(CASES)) {
    it(name, async () => void (await test((...args) => phoenix(...name.split(' '), ...args))))
  }
})
