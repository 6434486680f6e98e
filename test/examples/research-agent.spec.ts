import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Evidence } from '../../examples/research-agent/drill/drill.ts'
import type { Call } from '../../examples/research-agent/drill/provider.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs, packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'

const EXAMPLE = join(ROOT, 'examples', 'research-agent')

/** Resolves with the standard output. A failure has all output in its message. */
function run(program: string, args: string[], env: NodeJS.ProcessEnv): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile(program, args, { cwd: EXAMPLE, env: { ...process.env, ...env }, timeout: 1_100_000 }, (error, stdout) =>
      error ? reject(new Error(`${error.message}\n${stdout}`)) : resolve(stdout)
    )
  )
}

const paidIn = (ledger: Call[]) => ledger.filter(({ state }) => state === 'finished')
const nameOf = ({ task, subject }: Call) => `${task} ${subject}`
const distinct = <T>(values: T[]) => [...new Set(values)].sort()

/** The tokens of a subject's finished calls, and the number of its other calls that were not refused. */
function spendingOf(ledger: Call[], subject: string) {
  const calls = ledger.filter((call) => call.subject === subject && typeof call.state !== 'number')
  return { billed: calls.reduce((sum, call) => sum + call.tokens, 0), cut: calls.length - paidIn(calls).length }
}

function assertJobsMatchLedger({ jobs, ledger, shown }: Evidence): void {
  const paid = paidIn(ledger)
  const answers = new Map(paid.map((call) => [nameOf(call), call.text]))
  assert.deepEqual(paid.map(nameOf).sort(), [...answers.keys()].sort(), 'no finished call is paid twice')
  assert.deepEqual(distinct(jobs.map(({ state }) => state)), ['succeeded'])

  const reports = jobs.filter(({ agent }) => agent === 'researcher')
  const readers = jobs.filter(({ agent }) => agent === 'reader')
  assert.deepEqual([reports.length, readers.length], [86, 172])
  for (const { id, result, usage, totalUsage, budget } of reports) {
    // Only the jobs of the first deployment end before the release that adds the headline.
    const added = id.startsWith('restart') ? {} : { headline: answers.get(`Headline ${id}`) }
    assert.deepEqual(result, { text: answers.get(`Report ${id}`), approvedBy: 'ada', ...added })
    assert.equal(shown[id], result.text)
    // A call of `durable()` that was cut counts its prompt, and at most a usual answer.
    const own = spendingOf(ledger, id)
    const estimated = usage!.tokens - own.billed
    assert.ok(estimated >= own.cut && estimated <= own.cut * 1_300, `${id}: ${estimated} tokens for ${own.cut} calls`)
    const children = readers.filter(({ data }) => data.split('/')[0] === id)
    const tokens = children.reduce((sum, child) => sum + child.usage!.tokens, usage!.tokens)
    assert.deepEqual({ id, totalUsage, budget }, { id, totalUsage: { tokens }, budget: { tokens: 100_000 } })
    assert.ok(tokens <= 100_000, id)
  }
  for (const { id, data, result, usage } of readers) {
    const { billed, cut } = spendingOf(ledger, data)
    assert.deepEqual({ id, usage }, { id, usage: { tokens: billed + cut * 2_000 } })
    assert.deepEqual(
      result,
      paid.filter(({ subject }) => subject === data).map(({ text }) => text)
    )
    assert.equal(shown[id], result.join(''))
  }
}

function assertDeployments({ ledger, hit, exits }: Evidence): void {
  const workersOf = (subject: string) =>
    ledger.filter((call) => call.subject === subject).map(({ task, worker }) => `${task} ${worker}`)
  for (const [calls, workers] of [
    [hit.restart, ['reader-1', 'researcher-1']],
    [hit.change, ['reader-2', 'researcher-2']]
  ] as const) {
    assert.deepEqual(distinct(calls.map(({ worker }) => worker)), workers)
    assert.equal(paidIn(calls).length, 7, 'the old workers finish their calls')
    for (const worker of workers) assert.equal(exits[worker], 0, worker)
  }
  assert.deepEqual(workersOf('restart-reading-1'), ['Plan researcher-1', 'Report researcher-2'])
  assert.deepEqual(workersOf('restart-reading-1/1'), ['Sources reader-1', 'Notes reader-2'])
  for (const id of ['change-waiting', 'change-writing-1'])
    assert.deepEqual(workersOf(id), ['Plan researcher-2', 'Report researcher-2', 'Headline researcher-3'])
  assert.deepEqual(workersOf('change-reading-1'), ['Plan researcher-2', 'Report researcher-3', 'Headline researcher-3'])
  assert.deepEqual(workersOf('change-reading-1/1'), ['Sources reader-2', 'Notes reader-3', 'Doubts reader-3'])
}

function assertFlood({ ledger, hit }: Evidence): void {
  assert.equal(hit.flood.length, 4, "the flood fills its tenant's limit, and no more")
  const reports = paidIn(ledger).filter(({ task, subject }) => task === 'Report' && /^(flood|quiet)/.test(subject))
  assert.equal(reports.length, 61)
  const ahead = reports.findIndex(({ subject }) => subject === 'quiet')
  assert.ok(ahead < 30, `${ahead} of the flood's 60 reports came before the quiet tenant's`)
}

function assertCrash({ ledger, hit, exits }: Evidence): void {
  assert.deepEqual([exits['reader-3'], exits['researcher-3']], ['SIGKILL', 'SIGKILL'])
  assert.deepEqual(distinct(hit.crash.map(({ worker }) => worker)), ['reader-3', 'researcher-3'])
  assert.deepEqual(
    ledger.filter(({ state }) => state === 'abandoned'),
    hit.crash,
    'only the crash abandons calls'
  )
}

function assertOutage({ ledger, hit, outage: { from, to } }: Evidence): void {
  // A timer may fire a moment early by the wall clock.
  assert.ok(to - from > 119_900)
  const cuts = ['early end', 'error event', 'reset']
  const during = ledger.filter(({ at }) => at > from && at < to)
  for (const api of ['openai', 'anthropic']) {
    const statesOf = (calls: Call[]) => distinct(calls.filter((call) => call.api === api).map(({ state }) => state))
    assert.deepEqual(statesOf(hit.outage), cuts)
    assert.deepEqual(statesOf(during), distinct([...cuts, 429, 500, 503, 'hang-up']))
  }
}

needs('package-python').describe('examples/research-agent', function () {
  this.timeout(1_200_000)

  it('passes ruff, and mypy in strict mode [slow]', async () => {
    const tool = (...args: string[]) => run(packagePython(), ['-B', '-m', ...args], { MYPYPATH: join(ROOT, 'python') })
    const options = ['--no-cache', '--config', join(ROOT, 'python', 'pyproject.toml')]
    await tool('ruff', 'check', ...options)
    await tool('ruff', 'format', '--check', ...options)
    await using cache = await temporaryFolder()
    const files = ['reader.py', 'drill/previous/reader.py']
    await tool('mypy', '--strict', '--explicit-package-bases', `--cache-dir=${cache.path}`, ...files)
  })

  it('fails no job and pays for no finished call twice through deployments, a flood, a crash and an outage [slow]', async () => {
    await using folder = await temporaryFolder()
    const onSource = ['--conditions=phoenix-source', '--import', import.meta.resolve('../kit/import-bundles.ts')]
    const output = await run(process.execPath, [...onSource, 'main.ts', folder.path], {
      PYTHON: packagePython(),
      MESH_CLI: fileURLToPath(bundled(new URL('../../src/cli/main.ts', import.meta.url)))
    })
    const evidence: Evidence = JSON.parse(await readFile(join(folder.path, 'evidence.json'), 'utf8'))

    assertJobsMatchLedger(evidence)
    assertDeployments(evidence)
    assertFlood(evidence)
    assertCrash(evidence)
    assertOutage(evidence)
    assert.ok(Math.min(...evidence.balanced) > 100, 'the Python workers use both gateways')
    assert.match(output, / 0 {2}jobs that failed.* 0 {2}finished calls paid twice.* 0 {2}followers with a wrong text/s)
  })
})
