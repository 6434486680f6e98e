import assert from 'node:assert/strict'
import type { Locator, Page } from 'playwright-core'
import { localSession } from '../../src/cli/session.ts'
import { startDashboard } from '../../src/dashboard/server.ts'
import { createNode, type Node, type SendOptions } from '../../src/index.ts'
import { launchBrowser } from '../kit/browser.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const MARKUP = '<img src=x onerror=alert(1)>&state=failed'
const HOUR = 3_600_000

needs('chromium').describe('limits and tenants in a browser [slow]', () => {
  const stack = new AsyncDisposableStack()
  const errors: string[] = []
  let node: Node
  let url: string
  let page: Page

  const open = (agent: string, id: string) => page.goto(`${url}#/jobs?agent=${agent}&job=${id}`)
  const card = (name: string) => page.getByRole('region', { name, exact: true })
  const row = (name: string, text: string) => card(name).getByRole('row').filter({ hasText: text })
  const cells = async (row: Locator) => {
    await row.waitFor()
    return (await row.getByRole('cell').allInnerTexts()).map((text) => text.replace(/\s+/g, ' ').trim())
  }

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    node = stack.adopt(await createNode({ logger: false, dataDir, controlPlane: { expect: 1 } }), (node) =>
      node.stop({ drain: false })
    )
    const { jobs } = node
    await jobs.limit({ agent: 'writer' }, { concurrency: 50, rate: 100, per: HOUR })
    await jobs.limit({ agent: 'writer', tenant: '*' }, { concurrency: 1, rate: 20, per: HOUR })
    await jobs.limit({ agent: 'writer', tenant: 'acme' }, { concurrency: 2, weight: 3 })
    await jobs.limit({ resource: 'tokens' }, { rate: 10_000, per: HOUR })
    await jobs.limit({ resource: 'images' }, { rate: 10, per: HOUR })
    const writer = await node.agent('writer')
    writer.handle('write', (_, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)))
    const analyst = await node.agent('analyst')
    analyst.handle('read', ({ data }, ctx) => ctx.step('ask', () => 'read', { uses: { tokens: data } }))
    analyst.handle('study', async (_, ctx) => {
      await ctx.step('plan', ({ used }) => used({ tokens: 1_200, dollars: 0.0125 }), { uses: { tokens: 4_000 } })
      await ctx.child('source', 'analyst', 3_000, { type: 'read' })
      await ctx.step('write', () => 'text', { uses: { tokens: 1_000 } })
    })
    const refusal = Object.assign(new Error('Too many requests.'), { status: 429, retryAfter: HOUR / 2 })
    analyst.handle('draw', (_, ctx) => ctx.step('draw', () => Promise.reject(refusal), { uses: { images: 1 } }))
    const send = (agent: string, id: string, options: SendOptions) =>
      writer.send(agent, 9_000, { ...options, id, durable: 'replicated', timeout: 90_000 })

    const backlogs = { [MARKUP]: 6, acme: 5, globex: 3, initech: 2 }
    for (const [n, [tenant, count]] of Object.entries(backlogs).entries())
      for (let i = 0; i < count; i++) await send('writer', `post-${n}-${i}`, { type: 'write', tenant })
    await send('analyst', 'study', { type: 'study', tenant: MARKUP, budget: { tokens: 5_000 } })
    await until('the budget to be spent', async () => (await jobs.get('analyst', 'study'))!.state === 'failed')
    await send('analyst', 'large', { type: 'read', tenant: 'acme' })
    await send('analyst', 'draw', { type: 'draw' })
    await until('the jobs to wait', async () => {
      const [counts] = await jobs.counts().then((all) => all.filter(({ agent }) => agent === 'writer'))
      const isHeld = (await jobs.limits()).some(({ heldUntil }) => heldUntil !== undefined)
      return counts!.running === 5 && isHeld && (await jobs.get('analyst', 'large'))!.state === 'scheduled'
    })
    const connect = async () => localSession(node, new AbortController().signal)
    url = stack.use(await startDashboard({ host: '127.0.0.1', port: 0, connect })).url
    page = await stack.use(await launchBrowser()).newPage()
    page.setDefaultTimeout(60_000)
    page.on('pageerror', (error) => errors.push(String(error)))
    page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && errors.push(message.text()))
  })

  afterEach('nothing was thrown, blocked or rendered as markup', async () => {
    assert.deepEqual(errors.splice(0), [])
    assert.equal(await page.locator('main img').count(), 0)
  })

  after(() => stack.disposeAsync())

  it('shows each limit with its use and its largest tenants', async () => {
    await page.goto(`${url}#/jobs`)
    const pool = row('Limits', 'of 50')
    assert.deepEqual(await cells(pool), [
      'agent writer',
      '5 of 50',
      '5 of 100 in the last 1 h',
      '11',
      `${MARKUP} 1 running, 5 waiting acme 2 running, 3 waiting globex 1 running, 2 waiting 1 more`
    ])
    await pool.getByText('1 more').click()
    await pool.getByRole('link', { name: 'initech' }).waitFor()
    const [, running, rate, , tenants] = await cells(row('Limits', 'each tenant'))
    assert.deepEqual([running, rate], ['5 in all, up to 1 each', '5 in all, up to 20 each in the last 1 h'])
    assert.match(tenants!, / globex 1 running, 2 waiting 1 more$/)
    assert.deepEqual((await cells(row('Limits', 'tenant acme'))).slice(0, 4), [
      'agent writer, tenant acme weight 3',
      '2 of 2',
      '',
      '3'
    ])
    assert.deepEqual((await cells(row('Limits', 'resource tokens'))).slice(1, 4), [
      '',
      '4,200 of 10,000 in the last 1 h',
      '1'
    ])
    await row('Limits', 'resource images')
      .getByText(/Retry-After ends in \d+ min/)
      .waitFor()
  })

  it('lists the largest tenants, and filters by one', async () => {
    await page.goto(`${url}#/jobs`)
    const largest = card('Largest tenants').getByRole('row').nth(1)
    assert.deepEqual(await cells(largest), [MARKUP, 'writer', '5', '1'])
    await largest.getByRole('link', { name: MARKUP }).click()
    await row('Limits', 'tenant acme').waitFor({ state: 'detached' })
    await row('Replicated jobs', 'post-0-5').getByText('Limit: agent writer, each tenant').waitFor()
    assert.equal(await page.getByLabel('Tenant', { exact: true }).inputValue(), MARKUP)
    assert.equal(await row('Replicated jobs', 'post-').count(), 6)

    await page.getByLabel('Tenant', { exact: true }).fill('initech')
    await row('Replicated jobs', 'post-3-1').getByText('Waiting, limited').waitFor()
    await page.getByRole('button', { name: 'Cancel all matching jobs' }).click()
    await page.getByRole('dialog').getByText('Tenant "initech". 2 jobs will be cancelled').waitFor()
    await page.keyboard.press('Escape')
  })

  it("shows a job's tenant, usage and budget", async () => {
    await open('analyst', 'study')
    await card('Record').getByRole('link', { name: MARKUP }).waitFor()
    await page.getByRole('alert').getByText('ERR_BUDGET_EXCEEDED').waitFor()
    assert.deepEqual(await cells(row('Usage', 'tokens')), ['tokens', '1,200', '4,200', '5,000'])
    assert.deepEqual(await cells(row('Usage', 'dollars')), ['dollars', '0.0125', '0.0125', '–'])
    await row('Timeline', 'plan').getByText('1,200 tokens').waitFor()
    await row('Timeline', 'source').getByText('3,000 tokens').waitFor()
  })

  it('names the limit that holds a job or a step, until it is removed', async () => {
    await open('writer', 'post-1-4')
    await page.getByText('The job waits for room under agent writer, tenant acme.').waitFor()
    assert.equal(await card('Usage').count(), 0)
    await open('analyst', 'large')
    await page.getByText('The job waits for room under resource tokens.').waitFor()
    await node.jobs.unlimit({ resource: 'tokens' })
    await card('Result').waitFor()
    assert.equal(await page.getByText('Held by a limit').count(), 0)
  })
})
