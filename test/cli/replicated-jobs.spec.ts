import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { lower } from '../../protocols/envelope/values/tags.ts'
import { createNode, type Node } from '../../src/index.ts'
import { serveControl } from '../../src/system/control/server.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { Phoenix, within } from './phoenix.ts'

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

  it('shares its control plane with replicated publications and subscriptions [fast]', async () => {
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
    assert.equal((await positions('declare', ...position, '--from', 'now')).stdout, 'declared\n')
    assert.equal((await positions('declare', ...position, '--from', 'start')).stdout, 'already exists\n')
    await positions('declare', 'bills.>', '--agent', 'ledger', '--name', 'all')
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

  it('says that a job has no worker, or no handler for its type', async () => {
    await node.agent('writer', { receive: { write: () => {} } })
    for (const [agent, missing, reason] of [
      ['writter', 'worker', /^reason +No worker of this agent is running/m],
      ['writer', 'handler', /^reason +No worker of this agent handles the job's type/m]
    ] as const) {
      await submit(agent, 'misspelt')
      assert.match((await run('jobs', 'show', agent, 'misspelt')).stdout, reason)
      assert.match((await run('jobs', 'list', '--agent', agent)).stdout, new RegExp(`MISSING\n.* ${missing}\n`))
      await node.jobs.cancel(agent, 'misspelt')
      await node.jobs.purge({ agent, state: 'cancelled' })
    }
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

  it('groups failures, and retries, cancels and purges by a filter', async () => {
    const jobs = async (...args: string[]) => (await run('jobs', ...args, '--agent', 'broken')).stdout
    const broken = await node.agent('broken', { receive: (_, ctx) => ctx.term('quota') })
    for (const id of ['a1', 'a2', 'b1']) {
      await submit('broken', id)
      await run('jobs', 'result', 'broken', id)
    }
    await broken.close()
    assert.match(await jobs('failures', '--since', '1h'), /^3 +broken +\S+ +ERR_TERMINATED +\S+ +b1 +.*quota/m)
    assert.equal(await jobs('list', '--until', '1h'), 'no jobs\n')
    assert.equal(lines(await jobs('list', '--id-prefix', 'a', '--error-code', 'ERR_TERMINATED', '--json')).length, 2)
    assert.equal(await jobs('retry-all', '--dry-run'), 'would have retried 3 jobs\n')
    assert.equal(await jobs('retry-all', '--id-prefix', 'a', '--discard-steps', '--json'), '{"count":2}\n')
    assert.equal(await jobs('purge'), 'purged 1 job\n')
    assert.equal(await jobs('cancel-all'), 'cancelled 2 jobs\n')
    assert.equal(await jobs('retry-all', '--state', 'cancelled'), 'retried 2 jobs\n')
    assert.equal(await jobs('purge', '--state', 'waiting'), '')
  })

  it('never takes a missing filter or value for every job', async () => {
    for (const args of [
      ['purge'],
      ['cancel-all', '--json'],
      ['purge', '--all', '--agent', ''],
      ['purge', '--agent', 'worker', '--type', '--dry-run'],
      ['retry-all', '--until', '30'],
      ['cancel-all', '--parent-id', 'a'],
      ['pause', 'worker', '--type', '']
    ])
      assert.partialDeepStrictEqual(await run('jobs', ...args), { code: 2, stdout: '' }, args.join(' '))
  })

  it('pauses and resumes, and says that a job is paused', async () => {
    assert.match((await run('jobs', 'pause', 'held')).stdout, /^paused, but no job has this agent/)
    await submit('held', 'a')
    assert.deepEqual(await run('jobs', 'pause', 'held'), { code: 0, stdout: 'already paused\n', stderr: '' })
    assert.match((await run('jobs', 'pauses')).stdout, /^held +\(all\) +\d{4}-/m)
    for (const args of [
      ['list', '--agent', 'held'],
      ['show', 'held', 'a']
    ]) {
      const { stdout, stderr } = await run('jobs', ...args)
      assert.match(stdout + stderr, /waiting \(paused\).*phoenix jobs resume/s)
    }
    assert.match((await run('jobs', 'result', 'held', 'a', '--timeout', '0')).stderr, /phoenix jobs resume/)
    assert.equal((await run('jobs', 'resume', 'held', '--json')).stdout, '{"changed":true}\n')
    assert.equal((await run('jobs', 'pauses')).stdout, 'no pauses\n')
  })

  it('shows steps, children and parents, and discards steps on request', async () => {
    let calls = 0
    await node.agent('planner', {
      receive: async (_, ctx) => {
        await ctx.step(HOSTILE, () => ++calls)
        await ctx.child('read', 'worker', 1)
        return ctx.term('no')
      }
    })
    await submit('planner', 'p')
    const callsAfter = async (...args: string[]) => {
      if (args.length > 0) await run('jobs', ...args)
      await run('jobs', 'result', 'planner', 'p')
      return calls
    }
    assert.equal(await callsAfter(), 1)
    const { stdout } = await run('jobs', 'show', 'planner', 'p')
    assert.match(stdout, /^step +a\\u001b.*\\u202e in attempt 1 .* bytes$.*^child +worker \S+ succeeded$/ms)
    const [child] = JSON.parse((await run('jobs', 'show', 'planner', 'p', '--json')).stdout).children
    assert.match((await run('jobs', 'show', 'worker', child.id)).stdout, /^parent +planner p$/m)
    assert.equal(await callsAfter('retry', 'planner', 'p'), 1)
    assert.equal(await callsAfter('retry', 'planner', 'p', '--discard-steps'), 2)
  })

  it('shows the value or error of each step, and the step of progress and of a failed attempt', async () => {
    const value = { n: 2n ** 64n, bytes: Buffer.from('hi'), map: new Map([[1, HOSTILE]]) }
    const busy = Object.assign(new Error(HOSTILE), { status: 429, requestId: HOSTILE })
    await node.agent('author', {
      receive: async (_, ctx) => {
        await ctx.step('rich', () => value)
        await ctx.step(HOSTILE, () => void ctx.progress('token'))
        await ctx.step('long', () => 'x'.repeat(5_000))
        await ctx.step('huge', () => 'x'.repeat(70_000))
        await ctx.step('ask', () => Promise.reject(busy)).catch(() => {})
        await ctx.child('review', 'worker', 'fail')
      }
    })
    await submit('author', 'a')
    const { stderr } = await run('jobs', 'result', 'author', 'a', '--progress')
    assert.match(stderr, /^progress 1 of step a\\u001b.*\\u202e: "token"$/m)
    const { stdout } = await run('jobs', 'show', 'author', 'a')
    for (const line of [
      /^step +rich .*\n +\| {"n":18446744073709551616,"bytes":.*aGk=.*"map":.*\[\[1,"a\\u001b/m,
      /^step +long .*\n +\| "x{999}… \(4,?002 more characters with --json\)$/m,
      /^step +huge .*\n +\| \(stored, but too large/m,
      /^step +ask failed in attempt 1 .*\n +\| ERR_HANDLER \(status 429, request a\\u001b/m,
      /^attempt +1 failed .*, in step review$/m,
      /^caused by +child worker a\/review@\w+$/m
    ])
      assert.match(stdout, line)
    assert.doesNotMatch(stdout, /[^\P{Cc}\n]|\u202e|^state\\/mu)
    const [rich, , long, huge, ask] = JSON.parse((await run('jobs', 'show', 'author', 'a', '--json')).stdout).steps
    assert.deepEqual(lower(rich.value), { ...value, bytes: new Uint8Array(value.bytes) })
    assert.deepEqual([long.value.length, huge.truncated, ask.error.requestId], [5_000, true, HOSTILE])
  })

  it('names unreached steps, and cancels the descendants of a finished job', async () => {
    await node.agent('starter', {
      receive: async (_, ctx) => {
        await ctx.step(`version ${ctx.attempt}`, () => 1)
        if (ctx.attempt === 1) return ctx.postpone(1)
        ctx.child('later', 'absent', 1).catch(() => {})
      }
    })
    for (const id of 'ab') await submit('starter', id).then(() => node.jobs.result('starter', id))
    assert.equal(
      (await run('jobs', 'cancel', 'starter', 'a')).stdout,
      'cancelled the unfinished descendants of a, which had already succeeded\n'
    )
    const { stdout } = await run('jobs', 'show', 'starter', 'a')
    assert.match(stdout, /^state +succeeded$.*^unreached +version 1$.*^child +absent \S+ cancelled$/ms)
    assert.match((await run('jobs', 'cancel', 'starter', 'a')).stderr, /^ERR_CONFLICT/)
    assert.deepEqual(lines((await run('jobs', 'cancel', 'starter', 'b', '--json')).stdout), [
      { agent: 'starter', id: 'b', cancelled: false, state: 'succeeded', descendantsCancelled: true }
    ])
  })

  it('says why a job waits, and which attempts its history omits', async () => {
    await node.agent('asker', {
      receive: (_, { attempt }) => {
        const headers = attempt === 12 ? { 'retry-after': '600' } : {}
        throw new Error(HOSTILE, { cause: new Response(null, { status: attempt === 2 ? 400 : 429, headers }) })
      }
    })
    const delays = ['--retry-delay', '1', '--max-retry-delay', '1', '--max-retries', '1', '--retry-for', '1h']
    await run('jobs', 'schedules', 'declare', 'ask', 'asker', '--cron', '0 2 1 1 *', ...delays)
    const { id } = JSON.parse((await run('jobs', 'schedules', 'run', 'ask', '--json')).stdout)
    await until('the long wait', async () => (await node.jobs.get('asker', id))!.dueAt! > Date.now() + 60_000, 60_000)
    const due = new Date((await node.jobs.get('asker', id))!.dueAt!).toISOString()
    const { stdout } = await run('jobs', 'show', 'asker', id)
    const reason = `Attempt 12 failed with a transient error (HTTP status 429). The next attempt is due at ${due}.`
    assert.equal(/^reason +(.*)/m.exec(stdout)?.[1], reason)
    assert.match(stdout, /^error +ERR_HANDLER: a\\u001b/m)
    assert.match(stdout, /^attempt +2 failed on .*^omitted +attempts 3 to \d+\nattempt +\d+ failed \(transient\) on /ms)
    assert.doesNotMatch(stdout, /[^\P{Cc}\n]|\u202e|^state\\/mu)
    const listed = (await run('jobs', 'list', '--agent', 'asker')).stdout
    assert.match(listed, new RegExp(`NEXT ATTEMPT\n.* scheduled +12 .* ERR_HANDLER +${due}\n`))

    await run('jobs', 'cancel', 'asker', id)
    await run('jobs', 'pause', 'asker')
    await run('jobs', 'retry', 'asker', id)
    assert.doesNotMatch((await run('jobs', 'show', 'asker', id)).stdout, /^reason/m)
  })

  it('tells a postponement and a failing pool from a retry', async () => {
    await node.agent('poller', { receive: (_, ctx) => ctx.postpone(600_000) })
    await submit('poller', 'p')
    await until('the postponement', async () => (await node.jobs.get('poller', 'p'))!.state === 'scheduled', 60_000)
    assert.match(
      (await run('jobs', 'show', 'poller', 'p')).stdout,
      /^reason +The handler postponed attempt 1\. The next/m
    )

    await using down = await node.agent('down', { receive: () => Promise.reject({ message: 'down', status: 503 }) })
    await Promise.all(Array.from({ length: 60 }, (_, i) => down.send('down', i, { id: `${i}`, durable: 'replicated' })))
    // A job is scheduled for a while after each of its attempts.
    const prints = (pattern: RegExp, ...args: string[]) => {
      const check = () => run('jobs', ...args).then(({ stdout, stderr }) => pattern.test(stdout + stderr))
      return until(String(pattern), check, 60_000)
    }
    await prints(/waiting \(pool failing\).*runs only probes/s, 'list', '--agent', 'down')
    await prints(/^reason +.*The pool is failing every job\./m, 'show', 'down', '59')
    await node.jobs.cancelAll({ agent: 'down' })
  })

  it('declares, shows, runs and deletes a schedule', async () => {
    const schedules = (...args: string[]) => run('jobs', 'schedules', ...args)
    const options = ['--cron', '0 2 1 1 *', '--timezone', 'Asia/Tokyo', '--max-retries', '2', '--priority', 'high']
    assert.equal((await schedules('declare', HOSTILE, 'worker', '{"n":12345678901234567890}', ...options)).stderr, '')
    assert.match(
      (await schedules('show', HOSTILE)).stdout,
      /^name +a\\u001b.*Tokyo.*^data +{"n":12345678901234567890}$/ms
    )
    const { agent, id } = JSON.parse((await schedules('run', HOSTILE, '--json')).stdout)
    assert.deepEqual(await node.jobs.result(agent, id), { n: 12345678901234567890n })
    assert.equal((await schedules('delete', HOSTILE)).code, 0)
    for (const command of ['show', 'run', 'delete'])
      assert.match((await schedules(command, HOSTILE)).stderr, /^ERR_NO_JOB/)
  })

  it('shows progress, and the count so far on Ctrl-C [slow]', async () => {
    await using slow = await temporaryFolder()
    const aborted = Promise.withResolvers<unknown>()
    await using _ = await serveControl(slow.path, {
      'jobs.purge': async function* (_, signal) {
        aborted.resolve(once(signal, 'abort'))
        for (;;) yield await setTimeout(50, 500)
      }
    })
    const command = new Phoenix(['jobs', 'purge', '--all', '--data', slow.path], { cwd: slow.path })
    await command.printed(/purged 500 jobs so far/)
    const stdout = 'purged at least 500 jobs before it stopped\n'
    assert.partialDeepStrictEqual(await command.stop(), { code: 1, stdout })
    await aborted.promise
  })

  it("escapes control characters in users' text", async () => {
    await node.jobs.schedule('nightly', { cron: '0 2 * * *', agent: 'worker', type: 'a\u202eb' })
    const outputs = [await submit('worker', HOSTILE, 'fail', '--key', HOSTILE)]
    for (const command of ['result', 'show', 'cancel', 'retry', 'result'])
      outputs.push(await run('jobs', command, 'worker', HOSTILE))
    await run('jobs', 'pause', 'worker', '--type', 'a\u202eb')
    for (const command of ['list', 'schedules', 'failures', 'pauses'])
      outputs.push(await run('jobs', command), await run('jobs', command, '--json'))
    for (const { stdout, stderr } of outputs) {
      assert.match(stdout + stderr, /\\u202e/)
      assert.doesNotMatch(stdout + stderr, /[^\P{Cc}\n]|\u202e|^state\\/mu)
    }
  })
})
