/** The submitter: `node planner.ts NAME BOOTSTRAP_ADDRESS`. It has no disk, and is killed once its jobs are stored. */
import { createNode } from 'phoenix-mesh'
import { loadJobs } from './flights.ts'

const [name, bootstrap] = process.argv.slice(2) as [string, string]
const node = await createNode({ name, bootstrap: [bootstrap] })
await node.ready()
process.once('disconnect', () => process.exit())

const planner = await node.agent('planner')
// Each promise resolves when a majority of the voters has the job on disk. Any node can look a job up by its id.
await Promise.all(
  loadJobs().map((job) =>
    planner.send('analyst', job, { type: 'flights.analyze', id: job.airport, durable: 'replicated' })
  )
)
process.send!('stored')
