import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { localSession } from '../../src/cli/session.ts'
import { startDashboard } from '../../src/dashboard/server.ts'
import { createNode, type Node } from '../../src/index.ts'
import { launchBrowser } from '../kit/browser.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const MARKUP = '<img src=x onerror=alert(1)>'
const DAY = 86_400_000

needs('chromium').describe('waiting jobs in a browser [slow]', () => {
  const stack = new AsyncDisposableStack()
  const errors: string[] = []
  const undoing = Promise.withResolvers<void>()
  let node: Node
  let url: string
  let page: Page

  const open = (id: string) => page.goto(`${url}#/jobs?agent=editor&job=${id}`)
  const card = (name: string) => page.getByRole('region', { name, exact: true })
  const row = (text: string) => card('Replicated jobs').getByRole('row').filter({ hasText: text })
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  const unread = async (id: string) => (await node.jobs.get('editor', id))!.unreadNotifications

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    node = stack.adopt(await createNode({ logger: false, dataDir, controlPlane: { expect: 1 } }), (node) =>
      node.stop({ drain: false })
    )
    const editor = await node.agent('editor')
    editor.handle('draft', (_, ctx) => ctx.waitFor(['approve', MARKUP], { timeout: 7 * DAY }))
    editor.handle('nap', (_, ctx) => ctx.sleep('cool-off', DAY))
    editor.handle('vote', (_, ctx) => ctx.waitFor('yes'))
    editor.handle('trip', async (_, ctx) => {
      await ctx.step('reserve', () => 7, { undo: () => undoing.promise.then(() => Promise.reject(new Error(MARKUP))) })
      await ctx.waitFor('pay')
    })
    for (const id of ['draft', 'nap', 'vote', 'trip'])
      await editor.send('editor', null, {
        id,
        type: id,
        durable: 'replicated',
        guarantee: { maxRetries: 0 },
        timeout: 90_000
      })
    await until('the jobs to leave', async () => (await node.jobs.counts())[0]?.scheduled === 4)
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

  it('lists what jobs wait for, and filters by it', async () => {
    await node.jobs.notify('editor', 'nap', 'poke')
    await page.goto(`${url}#/jobs`)
    await row('draft').getByText(`Waits for approve, ${MARKUP}`).waitFor()
    await row('nap').getByText('wakes in').waitFor()
    await row('nap').getByText('1 unread notification').waitFor()
    assert.doesNotMatch((await row('vote').textContent())!, /wakes|next attempt/)
    await page.getByLabel('Waiting for').fill('approve')
    await row('nap').waitFor({ state: 'detached' })
    await row('draft').waitFor()
  })

  it('approves a job with data', async () => {
    await open('draft')
    await button(`Send ${MARKUP}`).waitFor()
    await card('Waiting for')
      .getByText(/, in [67]/)
      .waitFor()
    await page.getByLabel('Data as JSON').fill('{by')
    await button('Send approve').click()
    await page.getByText('A notification failed with ERR_MALFORMED').waitFor()
    await page.getByLabel('Data as JSON').fill('{"by":"ada","n":12345678901234567890}')
    await button('Send approve').click()
    await page.getByText('The notification approve was sent.').waitFor()
    const data = { by: 'ada', n: 12345678901234567890n }
    assert.deepEqual(await node.jobs.result('editor', 'draft'), { name: 'approve', data })
    await card('Result').getByText('"ada"').waitFor()
    assert.equal(await card('Waiting for').count(), 0)
  })

  it('sends one notification for a double click, and for a repeat after a lost answer', async () => {
    await open('vote')
    await card('Waiting for').getByText('no deadline').waitFor()
    // The page keeps its buttons, because it gets no newer record.
    await page.route('**/api/job', () => {})
    await node.jobs.pause('editor', { type: 'vote' })
    await page.route('**/api/notifyJob', (route) => route.fetch().then(() => route.abort()), { times: 1 })
    await button('Send yes').click()
    await page.getByText('A notification failed').waitFor()
    await button('Send yes').click()
    await page.getByText('had already been sent').waitFor()
    assert.equal(await unread('vote'), 1)
    await button('Send yes').dblclick({ delay: 200 })
    await page.getByText('The notification yes was sent.').waitFor()
    assert.equal(await unread('vote'), 2)
    await page.unrouteAll()
  })

  it('shows the notifications that a finished job has not taken', async () => {
    await node.jobs.notify('editor', 'nap', MARKUP, `${MARKUP}${'x'.repeat(300)} the end`)
    await node.jobs.cancel('editor', 'nap')
    await open('nap')
    await card('Unread notifications').getByText('poke').waitFor()
    await card('Unread notifications').getByRole('button', { name: 'more characters' }).click()
    await page.getByRole('dialog').getByText('the end').waitFor()
    await button('Close').click()
  })

  it('shows an undo and its failure', async () => {
    await open('trip')
    await button('Cancel trip').click()
    await button('Cancel 1 job').click()
    await page.getByText('It then ends as cancelled.').waitFor()
    assert.equal(await button('Cancel trip').count(), 0)
    undoing.resolve()
    await page.getByText('Cancelled, undo failed').waitFor()
    await page.getByText('Not every step was undone.').getByText(MARKUP).waitFor()
    await button('Retry trip').waitFor()
  })
})
