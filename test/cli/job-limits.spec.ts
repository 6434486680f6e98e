import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { within } from './phoenix.ts'

const HOSTILE = 'a\x1b[2J\nstate\u202e'

describe('the tenants, limits and budgets of phoenix jobs', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  let node: Node
  let folder: string
  const run = (words: string, ...args: string[]) => within([...words.split(' '), ...args, '--data', folder])
  const out = async (words: string, ...args: string[]) => {
    const { code, stdout, stderr } = await run(words, ...args)
    assert.equal(code, 0, stderr)
    return stdout
  }

  before(async () => {
    folder = stack.use(await temporaryFolder()).path
    node = stack.use(await createNode({ dataDir: folder, controlPlane: { expect: 1 }, logger: false }))
  })
  after(() => stack.disposeAsync())

  it('declares, lists and removes limits', async () => {
    assert.equal(await out('jobs limits'), 'no limits\n')
    assert.equal(await out('jobs limit --resource usd --rate 0.5 --per 1m'), 'limited\n')
    assert.equal(await out('jobs limit --resource usd --rate 0.5 --per 60000'), 'unchanged\n')
    assert.match(await out('jobs limits'), /^resource "usd" +0 +0 +rate 0.5 per 60000 ms$/m)
    assert.partialDeepStrictEqual(JSON.parse(await out('jobs limits --json')), [{ resource: 'usd', rate: 0.5 }])
    assert.equal(await out('jobs unlimit --resource usd --tenant acme'), 'no such limit\n')
    assert.equal(await out('jobs unlimit --resource usd --json'), '{"changed":true}\n')
  })

  it('shows the limit that holds a job and the largest tenants, with their names as text', async () => {
    const gate = Promise.withResolvers<void>()
    await node.agent('gated', { receive: { work: [() => gate.promise, { concurrency: 4 }] } })
    await out('jobs limit --agent gated --tenant * --concurrency 1')
    try {
      for (const id of ['a', 'b']) await out(`send gated --type work --replicated --id ${id} --tenant`, HOSTILE)
      await out('send gated --type work --replicated --id c --tenant acme')
      await until('the change', async () => (await node.jobs.limits())[0]!.running === 2)
      const limits = await out('jobs limits')
      assert.match(limits, /^agent "gated", each tenant +2 +1 +concurrency 1\n {2}tenant "a.*" +1 +1\n.*"acme" +1 +0$/m)
      const counts = await out('jobs counts')
      assert.match(counts, /^gated +0 +\d +\d .*\n {2}tenant "a\\u001b.*\n {2}tenant "acme" /m)
      const list = await out('jobs list --tenant', HOSTILE)
      assert.match(list, /^AGENT.*TENANT +LIMITED BY\ngated +b .*agent "gated", .*\ngated +a .*\n$/)
      const shown = await out('jobs show gated b')
      assert.match(shown, /^limited by agent "gated", .*^tenant +a\\u001b/ms)
      const { stderr } = await run('jobs result gated b --timeout 0')
      assert.match(stderr, /waits for the limit on agent "gated"/)
      for (const text of [limits, counts, list, shown, stderr]) assert.doesNotMatch(text, /[^\n -~]|\nstate\\/)
    } finally {
      gate.resolve()
    }
  })

  it('shows usage, and raises a budget', async () => {
    await node.agent('spender', {
      async receive(_, ctx) {
        await ctx.step('first', ({ used }) => used({ tokens: 70, usd: 0.25 }), { uses: { tokens: 50 } })
        return ctx.step('second', () => 'done', { uses: { tokens: 50 } })
      }
    })
    await out('send spender --replicated --id a --budget tokens:100 --budget usd=1.5')
    assert.partialDeepStrictEqual(await run('jobs result spender a'), { code: 3 })
    const { stdout, stderr } = await run('jobs show spender a')
    assert.match(stdout, /^budget +tokens:100, usd:1.5\nusage +tokens:70, usd:0.25$.*ERR_BUDGET_EXCEEDED/ms)
    assert.match(stdout, /^step +first .*, used tokens:70, usd:0.25$/m)
    assert.match(stderr, /higher --budget/)
    await out('jobs retry spender a --budget tokens:1_000')
    assert.equal(await out('jobs result spender a'), 'done\n')
    assert.deepEqual((await node.jobs.get('spender', 'a'))!.budget, { tokens: 1_000, usd: 1.5 })
  })

  it('skips and replaces the jobs of a key', async () => {
    const send = 'send absent --replicated --key doc --delay 1h --id'
    await out(`${send} a`)
    assert.equal(await out(`${send} b --on-key skip`), 'duplicate a\n')
    assert.equal(await out(`${send} c --on-key replace --max-delay 1m`), 'stored c\n')
    assert.equal((await node.jobs.get('absent', 'a'))!.state, 'cancelled')
    assert.ok((await node.jobs.get('absent', 'c'))!.dueAt! <= Date.now() + 60_000)
  })

  it('gives a tenant and a budget to the jobs of a schedule', async () => {
    await out('jobs schedules declare yearly absent --cron @yearly --tenant acme --budget tokens:5')
    const { id } = JSON.parse(await out('jobs schedules run yearly --json'))
    assert.partialDeepStrictEqual(await node.jobs.get('absent', id), { tenant: 'acme', budget: { tokens: 5 } })
    assert.equal(await out('jobs cancel-all --tenant acme --agent absent'), 'cancelled 1 job\n')
  })

  it('refuses bad usage', async () => {
    for (const words of [
      'jobs limit --agent a --concurrency 5s',
      'jobs limit --agent a --rate 1,5',
      'jobs limit --agent a --tenant --concurrency 1',
      'jobs retry a b --budget 100',
      'send a --tenant acme',
      'send a --replicated --key k --on-key drop',
      'send a --replicated --budget tokens:1,usd:2',
      'send a --replicated --budget tokens:1 --budget tokens:2'
    ])
      assert.partialDeepStrictEqual(await run(words), { code: 2, stdout: '' }, words)
    for (const words of [
      'jobs limit --rate 1',
      'jobs limit --agent a',
      'jobs unlimit',
      'send a --replicated --on-key skip'
    ])
      assert.match((await run(words)).stderr, /^ERR_CONFIG/, words)
  })
})
