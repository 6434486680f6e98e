/** The files that `phoenix init` writes. The .mjs extension works whatever the project's module type is. */

/** Has no `controlPlane`: with `expect: 1`, each node that missed its bootstrap peer would found its own. */
const CONFIG = `# Settings for \`phoenix start\`. List them all with \`phoenix start --print-config\`.
agents: ./agents.mjs

# Holds the node's private key and stored messages. Keep it out of version control.
dataDir: ./data

# To accept other machines, and to join a mesh:
# listen: [/ip4/0.0.0.0/tcp/4001]
# bootstrap: [/dns4/first.example/tcp/4001]

# Jobs need a voter: \`phoenix start --expect-voters 1\`, or three with 3 in production.
# Give that flag only to voters. Every node that starts in this folder reads this file.
`

const AGENTS = `// Each export is an agent of that name.

/** @type {import('phoenix-mesh').AgentHandlers} */
export const greeter = {
  // Answers requests, by type.
  handle: {
    greet: ({ data }) => \`hello \${data?.name ?? 'world'}\`,
    // A generator answers with a stream.
    async *count({ data }) {
      for (let i = 1; i <= data; i++) yield i
    }
  },
  // Receives one-way messages.
  receive: ({ data }) => console.log('received', data)
}

/** @type {import('phoenix-mesh').AgentHandlers} */
export const reporter = {
  // Runs a job. After a crash or a wait it starts again, and finished steps return their stored values.
  async receive({ data: topic }, ctx) {
    const outline = await ctx.step('outline', () => askModel(\`Outline a report on \${topic}\`))
    const draft = await ctx.step('draft', () => askModel(\`Draft it from \${outline}\`))

    const answer = await ctx.waitFor(['approve', 'reject'])
    if (answer.name === 'reject') return \`The report on \${topic} was rejected.\`

    await ctx.step('publish', () => console.log(\`publishing \${draft}\`))
    return \`The report on \${topic} is published.\`
  }
}

/** @param {string} prompt */
async function askModel(prompt) {
  // Replace this with a call to your provider.
  console.log(\`paid call: \${prompt}\`)
  return \`text #\${crypto.randomUUID().slice(0, 4)}\`
}
`

/** Its node neither listens nor dials, and has its own folder, so its control plane never meets the project's. */
const RUN_JOB = `// Runs one job in a temporary mesh, to try a handler: node run-job.mjs [topic]

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createNode } from 'phoenix-mesh'
import { reporter } from './agents.mjs'

// This node stores the job and also runs it. It connects to no other node.
const dataDir = await mkdtemp(join(tmpdir(), 'phoenix-'))
const node = await createNode({ dataDir, controlPlane: { expect: 1 }, listen: [] })
try {
  await node.agent('reporter', reporter)

  const app = await node.agent('app')
  const { id } = await app.send('reporter', process.argv[2] ?? 'tea', { durable: 'replicated' })
  // An early approval is kept until the job waits for it.
  await node.jobs.notify('reporter', id, 'approve')
  console.log(await node.jobs.result('reporter', id))
} finally {
  await node.stop()
  await rm(dataDir, { recursive: true })
}
`

const GITIGNORE = `node_modules/

# Data folders hold private keys.
/data/
/data-*/
.data/
`

export const JOB_SCRIPT = 'run-job.mjs'

/** `phoenix init` fails if one of these exists. */
export const REQUIRED_FILES: Record<string, string> = { 'phoenix.yaml': CONFIG, 'agents.mjs': AGENTS }

/** A project that already has one of these keeps its own. */
export const OPTIONAL_FILES: Record<string, string> = { [JOB_SCRIPT]: RUN_JOB, '.gitignore': GITIGNORE }
