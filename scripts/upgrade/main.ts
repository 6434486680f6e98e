/**
 * Records the fixtures of the upgrade tests from the releases that scripts/release.ts names. Run it after a release,
 * never to make a failing upgrade test pass.
 *
 *   npm run upgrade:record -- [api] [data] [data-latest] [wire]
 */
import { argumentsOf } from '../arguments.ts'
import { releaseRoot, SECOND_RELEASE } from '../release.ts'
import { snapshotApi } from './api-snapshot.ts'
import { recordData } from './data.ts'
import { writeFixture } from './fixtures.ts'
import { recordWire } from './wire.ts'

const recorders = new Map<string, (root: string) => object>([
  ['api', snapshotApi],
  ['data', recordData],
  ['data-latest', () => recordData(releaseRoot(SECOND_RELEASE))],
  ['wire', recordWire]
])

const { positionals } = argumentsOf(import.meta.url, { allowPositionals: true })
for (const name of positionals.length > 0 ? positionals : recorders.keys()) {
  const record = recorders.get(name)
  if (record === undefined) {
    console.error(`Unknown fixture "${name}". Choose from api, data, data-latest and wire.`)
    process.exit(2)
  }
  console.log(`Wrote ${writeFixture(name, await record(releaseRoot()))}`)
}
