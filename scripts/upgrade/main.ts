/**
 * Records the fixtures of the upgrade tests that do not exist yet. For each, a release runs a scenario in a child
 * process, which is killed in mid-work. Never delete and record a fixture again to make a failing test pass.
 *
 *   npm run upgrade:record                  every scenario with every release that has its features
 *   npm run upgrade:record -- voter ai      only these scenarios
 */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { homedir } from 'node:os'
import { temporaryFolder } from '../../test/kit/folder.ts'
import { ROOT } from '../../test/kit/project.ts'
import { argumentsOf } from '../arguments.ts'
import { COMMITS, releaseRoot } from '../release.ts'
import { type Fixture, hasFixture, readFiles, SCENARIOS, type Scenario, versionsOf, writeFixture } from './fixtures.ts'

const TIMEOUT_MS = 180_000

const known = Object.keys(SCENARIOS) as Scenario[]
const { positionals } = argumentsOf(import.meta.url, { allowPositionals: true })
for (const name of positionals.filter((name) => !(name in SCENARIOS))) {
  console.error(`Unknown scenario "${name}". Choose from ${known.join(', ')}.`)
  process.exit(2)
}
for (const scenario of positionals.length > 0 ? (positionals as Scenario[]) : known) {
  for (const version of versionsOf(scenario).filter((version) => !hasFixture(scenario, version)))
    console.log(`Wrote ${writeFixture(scenario, version, await record(scenario, version))}`)
}

async function record(scenario: Scenario, version: string): Promise<Fixture> {
  const root = releaseRoot(COMMITS[version]!)
  await using folder = await temporaryFolder()
  const program = new URL('./run-scenario.ts', import.meta.url)
  const child = fork(program, [scenario, version, root, folder.path], { timeout: TIMEOUT_MS, killSignal: 'SIGKILL' })
  let facts: Omit<Fixture, 'files'> | undefined
  child.on('message', (message) => {
    facts = message as typeof facts
    child.kill('SIGKILL')
  })
  await once(child, 'exit')
  assert.ok(facts !== undefined, `${version} did not reach the end of the scenario "${scenario}".`)

  const files = readFiles(folder.path)
  for (const [name, content] of Object.entries(files)) {
    for (const text of [ROOT, root, folder.path, `${homedir()}/`])
      assert.ok(!atob(content).includes(text), `The file ${name} of ${version} contains "${text}".`)
  }
  return { ...facts, files }
}
