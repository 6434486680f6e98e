import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Locator, Page } from 'playwright-core'
import { localSession } from '../../src/cli/session.ts'
import { startDashboard } from '../../src/dashboard/server.ts'
import { type Agent, createNode, type Node, type SendOptions } from '../../src/index.ts'
import { launchBrowser } from '../kit/browser.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const MARKUP = '<img src=x onerror=alert(1)>'
const SECRET = `secret ${MARKUP}`
const WAIT = { timeout: 90_000 }

/** The tests share one browser and one mesh, and run in order: the control plane starts, and later loses its quorum. */
needs('chromium').describe('the Jobs view in a browser [slow]', () => {
  const stack = new AsyncDisposableStack()
  const errors: string[] = []
  const responses: Promise<string>[] = []
  const calls: string[] = []
  let node: Node
  let voters: Node[]
  let front: Agent
  let url: string
  let page: Page
  let isBroken = true

  const open = (fragment: string) => page.goto(`${url}#/${fragment}`)
  const card = (name: string) => page.getByRole('region', { name, exact: true })
  const row = (text: string, within = 'Replicated jobs') => card(within).getByRole('row').filter({ hasText: text })
  const button = (name: string, within: Page | Locator = page) => within.getByRole('button', { name, exact: true })
  const tab = (name: string) => page.getByRole('link', { name, exact: true })
  const submit = (agent: string, id: string, options: SendOptions = {}) =>
    front.send(agent, SECRET, { id, type: 'render', durable: 'replicated', retryDelay: 1, ...WAIT, ...options })
  const stateOf = async (agent: string, id: string) => (await node.jobs.get(agent, id, WAIT))?.state

  function start(options: Parameters<typeof createNode>[0]): Promise<Node> {
    const started = createNode({ logger: false, limits: { failureTimeout: 60_000 }, ...options })
    stack.defer(async () => (await started).stop({ drain: false }))
    return started
  }

  before(async () => {
    node = await start({ name: 'desk' })
    front = await node.agent('front')
    const worker = await node.agent('worker')
    worker.receive('hang', () => new Promise<void>(() => {}))
    worker.receive('refuse', () => Promise.reject(new Error('refused')))
    worker.handle('render', async ({ id }, ctx) => {
      if ((id.startsWith('broken') && isBroken) || (id === 'flaky' && ctx.attempt === 1)) throw new Error(MARKUP)
      ctx.progress({ done: 1, total: 4, note: MARKUP })
      if (id === 'slow') await new Promise((resolve) => ctx.signal.addEventListener('abort', resolve))
      return { file: MARKUP, bytes: 2n ** 64n }
    })
    const connect = async () => localSession(node, new AbortController().signal)
    url = stack.use(await startDashboard({ host: '127.0.0.1', port: 0, connect })).url
    page = await stack.use(await launchBrowser()).newPage()
    page.setDefaultTimeout(WAIT.timeout)
    page.on('pageerror', (error) => errors.push(String(error)))
    page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && errors.push(message.text()))
    page.on('request', (request) => calls.push(new URL(request.url()).pathname))
    page.on('response', (response) => responses.push(response.text().catch(() => '')))
  })

  afterEach('nothing was thrown, blocked or rendered as markup', async () => {
    assert.deepEqual(errors.splice(0), [])
    assert.equal(await page.locator('main img').count(), 0)
  })

  after(async () => {
    // The tests leave unfinished work, and closing the dashboard would drain its node.
    await node.stop({ drain: false })
    await stack.disposeAsync()
  })

  it('lists ordinary jobs without a control plane, and says how to start one', async () => {
    front.send('worker', SECRET, { id: 'hung', type: 'hang' }).catch(() => {})
    await front.send('worker', SECRET, { id: `later ${MARKUP}`, delay: 3_600_000 })
    await page.goto(url)
    await page.getByText('Live', { exact: true }).waitFor()
    await page.getByText('Dead letters', { exact: true }).last().waitFor()
    assert.deepEqual(
      calls.filter((name) => /job|pause/i.test(name)),
      []
    )
    await page.keyboard.press('8')
    await row('hung', 'Ordinary jobs').getByText('Running').waitFor()
    await row(`later ${MARKUP}`, 'Ordinary jobs').getByText('Scheduled').waitFor()
    await page.getByRole('status').getByText('No control plane').waitFor()
  })

  it('counts, filters, pages and finds replicated jobs', async () => {
    const folder = stack.use(await temporaryFolder()).path
    const voter = (name: string) =>
      start({ name, dataDir: join(folder, name), bootstrap: node.multiaddrs, controlPlane: { expect: 3 } })
    voters = await Promise.all(['a', 'b', 'c'].map(voter))
    await page.getByText('No replicated jobs').waitFor()
    await page.getByText('No schedules').waitFor()
    await Promise.all(Array.from({ length: 30 }, (_, i) => submit('absent', `queued-${100 + i}`)))
    const trace = { traceparent: `00-${'ab'.repeat(16)}-${'cd'.repeat(8)}-01` }
    await submit('worker', 'flaky', { trace })
    for (const id of ['broken-1', 'broken-2', 'broken-3']) await submit('worker', id, { maxRetries: 0 })
    await submit('worker', 'slow')
    await submit('worker', `due ${MARKUP}`, { delay: 3_600_000 })
    for (const name of ['All 36', 'Scheduled 1', 'Waiting 30', 'Running 1', 'Succeeded 1', 'Failed 3'])
      await tab(name).waitFor()
    await row('slow').getByText(MARKUP).waitFor()
    await row('slow').getByRole('link', { name: 'desk' }).waitFor()
    await row('broken-1').getByText(MARKUP).waitFor()

    await row('absent', 'Replicated jobs by agent').getByRole('link', { name: '30' }).click()
    await page.getByText('Page 1, 30 jobs in all').waitFor()
    await button('Older').press('Enter')
    await page.getByText('Page 2, 30 jobs in all').waitFor()
    await row('queued-100').waitFor()
    assert.equal(await row('queued-').count(), 10)

    await page.mouse.move(0, 0)
    await open('jobs')
    await tab('All 36').focus()
    await page.keyboard.type('/queued-101')
    await row('queued-101').waitFor()
    assert.equal(await row('queued-').count(), 1)
    await page.getByLabel('Agent', { exact: true }).selectOption('worker')
    await page.getByText('No replicated job matches').waitFor()
  })

  it('does not list a running replicated job as an ordinary one', async () => {
    await open('jobs?state=running')
    await row('slow').waitFor()
    await row('hung', 'Ordinary jobs').waitFor()
    assert.equal(await row('slow', 'Ordinary jobs').count(), 0)
  })

  it('shows a job with its result and trace, and loads its data only on request', async () => {
    await open('jobs?state=succeeded')
    await row('flaky').getByRole('link', { name: 'flaky' }).click()
    const result = await card('Result').locator('pre').textContent()
    assert.equal(result, `{\n  "file": "${MARKUP}",\n  "bytes": ${2n ** 64n}\n}`)
    await card('Progress').getByText('25 %').waitFor()
    assert.ok(!(await Promise.all(responses)).some((text) => text.includes('secret <')))
    await button('Show data').click()
    await card('Data').getByText(SECRET).waitFor()
    await card('Record').getByRole('link', { name: 'Trace' }).click()
    await page.getByText('OK after 1 failed attempt').waitFor()
    await page.getByRole('link', { name: 'Job flaky' }).click()
    await card('Result').waitFor()
    await open('jobs?agent=worker&job=unknown')
    await page.getByText('There is no such job').waitFor()
  })

  it('lists replicated positions in the Topics view, and deletes one that nobody holds', async () => {
    const position = (text: string) => row(text, 'Replicated positions')
    await node.positions.declare({ agent: MARKUP, name: MARKUP, pattern: 'bills' }, WAIT)
    await using member = front.subscribe('bills', { queue: 'payers', durable: 'replicated' })
    await member.ready
    await front.publish('bills', 1, { durable: 'replicated', ...WAIT })
    await open('topics')
    await position('payers').getByRole('link', { name: 'desk' }).waitFor()
    assert.ok(await button('Delete', position('payers')).isDisabled())
    await button('Delete', position(MARKUP)).click()
    await page.getByRole('dialog').getByText(`Agent ${MARKUP} loses`).getByText('1 unread publication').waitFor()
    await button('Delete position').click()
    await position(MARKUP).waitFor({ state: 'detached' })
    await open('topics?filter=nothing')
    await page.getByText('No position matches the filter').waitFor()
  })

  it('cancels after confirmation, and retries one job or a page of them', async () => {
    await open('jobs?agent=worker')
    await button('Cancel slow').click()
    await page.keyboard.press('Escape')
    assert.equal(await stateOf('worker', 'slow'), 'running')
    await button('Cancel slow').click()
    await button('Cancel 1 job').click()
    await page.getByText('1 job cancelled.').waitFor()
    assert.equal(await stateOf('worker', 'slow'), 'cancelled')

    isBroken = false
    await tab('Failed 3').click()
    await row('slow').waitFor({ state: 'detached' })
    await page.mouse.move(0, 0)
    await button('Retry 3 on this page').waitFor()
    await button('Retry broken-1').click()
    await row('broken-1').getByText('Left this page').waitFor()
    await button('Retry 2 on this page').click()
    await button('Retry 2 jobs').click()
    await page.getByText('2 jobs queued again.').waitFor()
    await tab('Succeeded 4').waitFor()
  })

  it('shows the data of a schedule, runs it and deletes it', async () => {
    const schedule = { cron: '0 2 29 2 *', timezone: 'Europe/Dublin', agent: 'worker', type: 'render' }
    await node.jobs.schedule('nightly', { ...schedule, data: `report ${MARKUP}`, ...WAIT })
    await row('nightly', 'Schedules').getByText('Europe/Dublin').waitFor()
    assert.ok(!(await Promise.all(responses)).some((text) => text.includes('report <')))
    await button('Show data of nightly').click()
    await card('Schedules').getByText(`report ${MARKUP}`).waitFor()
    await button('Run now nightly').click()
    await page.getByRole('status').filter({ hasText: 'Submitted' }).getByRole('link').click()
    await card('Result').waitFor()
    await page.goBack()
    await button('Delete nightly').click()
    await button('Delete schedule').click()
    await page.getByText('No schedules').waitFor()
  })

  it('leads from the front page to failed jobs, pauses their queue and retries them by error', async () => {
    isBroken = true
    const fail = (id: string, type: string) => submit('worker', id, { type, maxRetries: 0 })
    await Promise.all(Array.from({ length: 204 }, (_, i) => fail(`broken-x${i}`, 'render')))
    await fail('other', 'refuse')
    await open('topology')
    await page
      .locator('.stats div')
      .filter({ has: tab('Waiting jobs') })
      .getByText('30')
      .waitFor()
    await tab('worker has 205 failed jobs').click()
    const group = row('204 failed', 'Failed jobs by error')
    await group.getByText(MARKUP).waitFor()
    await button('Pause worker (render)').click()
    await button('Resume worker (render)').waitFor()
    isBroken = false
    await group.getByRole('button', { name: 'Retry all' }).press('Enter')
    await button('Retry 204 jobs').press('Enter')
    await page.getByText('204 jobs queued again. Dismiss').waitFor()
    assert.equal(await stateOf('worker', 'other'), 'failed')

    await open('topology')
    await page.getByRole('link', { name: 'worker (render) has been paused' }).click()
    await row('broken-x').getByText('Waiting, paused').first().waitFor()
    await button('Resume worker (render)').click()
    await until('the jobs succeed', async () => (await stateOf('worker', 'broken-x203')) === 'succeeded')
  })

  it('keeps the filter in the URL, and cancels and purges only what matches', async () => {
    await open('jobs?agent=absent')
    await page.getByLabel('Find jobs by ID prefix').fill('queued-11')
    await page.getByLabel('Since').fill('soon')
    await card('Replicated jobs').getByText('must be an age').waitFor()
    await page.getByLabel('Since').fill('1h')
    await page.reload()
    assert.equal(await page.getByLabel('Since').inputValue(), '1h')
    await button('Purge all matching jobs').click()
    await page.getByText('There is no job to purge.').waitFor()
    assert.ok(await button('Purge 0 jobs').isDisabled())
    await page.keyboard.press('Escape')
    await button('Cancel all matching jobs').click()
    await button('Cancel 10 jobs').click()
    await tab('Cancelled 10').waitFor()
    await button('Purge all matching jobs').click()
    await button('Purge 10 jobs').click()
    await tab('All 20').waitFor()
  })

  it('shows a thousand steps and the children on a timeline, and retries with or without them', async () => {
    let runs = 0
    const planner = await node.agent('planner')
    planner.handle('plan', async (_, ctx) => {
      await ctx.step(MARKUP, () => ++runs)
      await ctx.child('read', 'worker', null, { type: 'render' })
      await Promise.all(Array.from({ length: 998 }, (_, i) => ctx.step('turn', () => i)))
      throw new Error(MARKUP)
    })
    const failsAfter = (attempts: number) =>
      until(`attempt ${attempts} fails`, async () => {
        const job = await node.jobs.get('planner', 'plan', WAIT)
        return job?.history?.filter(({ outcome }) => outcome === 'failed').length === attempts
      })
    await submit('planner', 'plan', { type: 'plan', maxRetries: 0 })
    await failsAfter(1)
    await open('jobs?agent=planner&job=plan')
    await row(MARKUP, 'Timeline').waitFor()
    await row('Attempt', 'Timeline').getByText('failed').waitFor()
    await page.getByLabel('Filter by kind').fill('turn#998')
    await row('turn#998', 'Timeline').waitFor()
    await page.getByLabel('Filter by kind').fill('child')
    await row('Succeeded', 'Timeline').getByRole('link', { name: 'read', exact: true }).click()
    await card('Record').getByRole('link', { name: 'plan', exact: true }).click()
    await button('Retry plan').click()
    await failsAfter(2)
    assert.equal(runs, 1)
    await button('Retry without steps').click()
    await button('Discard steps and retry').click()
    await failsAfter(3)
    assert.equal(runs, 2)
    await tab('All children').click()
    await page.getByLabel('Parent ID').waitFor()
    await row('plan/read').waitFor()
    assert.equal(await card('Replicated jobs').locator('tbody tr').count(), 1)
  })

  it('shows the value or error of each step, and links to the child that failed the job', async () => {
    const busy = Object.assign(new Error(MARKUP), { status: 429, requestId: 'req-7' })
    const author = await node.agent('author')
    author.handle('render', async (_, ctx) => {
      await ctx.step('rich', () => ({ n: 2n ** 64n, bytes: Buffer.from('hi'), map: new Map([[1, MARKUP]]) }))
      await ctx.step('long', () => `${'word '.repeat(5_000)}the last words`)
      await ctx.step('huge', () => 'x'.repeat(70_000))
      await ctx.step('ask', () => Promise.reject(busy)).catch(() => {})
      await ctx.child('review', 'worker', null, { type: 'refuse', maxRetries: 0 })
    })
    const expand = async (step: string) => {
      await row(step, 'Timeline').getByRole('button').click()
      const text = await page.getByRole('dialog').locator('pre').textContent()
      assert.equal(await page.locator('main img').count(), 0)
      await button('Close').click()
      return text!
    }
    await submit('author', 'essay')
    await assert.rejects(node.jobs.result('author', 'essay', WAIT))
    await open('jobs?agent=author&job=essay')
    await row('huge', 'Timeline').getByText('too large').waitFor()
    assert.ok(!(await page.content()).includes('the last words'))
    assert.match(await expand('rich'), /"n": 18446744073709551616,.*aGk=.*<img src/s)
    assert.match(
      await expand('failed in attempt 1'),
      /^ERR_HANDLER \(status 429, request req-7\): Error: <img.*\n +at /
    )
    assert.match(await expand('long'), /the last words"$/)
    await card('Attempt 1: failed').getByText('review', { exact: true }).waitFor()
    await page.getByRole('alert').getByRole('link', { name: 'essay/review' }).click()
    await card('Record').getByRole('link', { name: 'essay', exact: true }).waitFor()
  })

  it('names unreached steps, and cancels the descendants of a finished job', async () => {
    const starter = await node.agent('starter')
    starter.handle('render', async (_, ctx) => {
      await ctx.step(`${MARKUP} ${ctx.attempt}`, () => 1)
      if (ctx.attempt === 1) return ctx.postpone(1)
      ctx.child('later', 'absent', 1).catch(() => {})
    })
    await submit('starter', 'start')
    await open('jobs?agent=starter&job=start')
    await page.getByRole('status').getByText(`stored steps: ${MARKUP} 1.`).waitFor()
    for (const message of ['The unfinished descendants were cancelled.', 'All descendants had already finished.']) {
      await button('Cancel descendants').click()
      await button('Cancel unfinished descendants').click()
      await page.getByText(message).waitFor()
    }
    await row('later', 'Timeline').getByText('Cancelled').waitFor()
    assert.equal(await stateOf('starter', 'start'), 'succeeded')
  })

  it('says why a job waits, and which attempts its history omits', async () => {
    const asker = await node.agent('asker')
    asker.handle('render', (_, { attempt }) => {
      const headers = attempt === 12 ? { 'retry-after': '600' } : {}
      throw Object.assign(new Error(MARKUP), { status: 429, headers })
    })
    await submit('asker', 'ask', { maxRetryDelay: 1 })
    await open('jobs?agent=asker&job=ask')
    const reason =
      /Attempt 12 failed with a transient error \(HTTP status 429\)\. The next attempt is due at .*, in \d+ min/
    await page.getByRole('status').getByText(reason).waitFor()
    await page.getByRole('status').getByText(`The last attempt failed: ${MARKUP}`).waitFor()
    await card('Attempt 1: failed (transient)').waitFor()
    const history = (await node.jobs.get('asker', 'ask', WAIT))!.history!
    await page.getByText(`The history omits attempts 2 to ${history[1]!.attempt - 1}.`).waitFor()
    assert.equal(await row('failed (transient)', 'Timeline').count(), history.length)
    await open('jobs?agent=asker')
    await row(MARKUP)
      .getByText(/^next attempt in \d+ min/)
      .waitFor()
  })

  it('marks the jobs that a failing pool holds back', async () => {
    await using down = await node.agent('down')
    down.receive('render', () => Promise.reject(Object.assign(new Error(MARKUP), { status: 503 })))
    await Promise.all(Array.from({ length: 60 }, (_, i) => submit('down', `held-${i}`)))
    await open('jobs?agent=down')
    await row('held-59').getByText('Waiting, pool failing').waitFor()
    await row('held-59').getByRole('link', { name: 'held-59' }).click()
    await page.getByRole('status').getByText('The pool is failing every job.').waitFor()
    await node.jobs.cancelAll({ agent: 'down', ...WAIT })
  })

  it('keeps the last jobs and explains a lost quorum', async () => {
    await open('jobs?filter=flaky')
    await page.mouse.move(0, 0)
    await row('flaky').waitFor()
    await Promise.all(voters.slice(1).map((voter) => voter.stop({ drain: false })))
    await page.getByRole('alert').getByText('No quorum', { exact: true }).waitFor()
    await until('a single alert', async () => (await page.getByRole('alert').count()) === 1)
    await row('flaky').waitFor()
    await open('jobs')
    await row('hung', 'Ordinary jobs').waitFor()
  })
})
