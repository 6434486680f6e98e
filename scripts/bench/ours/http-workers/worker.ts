/** Entry point of a worker that only pulls and replies, without steps or a client library. */
import { Agent, request } from 'node:http'

/** A write for each job would add to the gateway's work. */
const PRINT_MS = 2

const { hostname, port } = new URL(process.argv[2]!)
const agent = new Agent({ keepAlive: true })
const lines: string[] = []

function post(path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const sent = request({ agent, hostname, port, path, method: 'POST' }, (response) => {
      let text = ''
      response.on('data', (chunk) => (text += chunk))
      response.on('end', () => (response.statusCode! < 300 ? resolve(text) : reject(new Error(text))))
    })
    sent.on('error', reject).end()
  })
}

async function work(): Promise<void> {
  for (;;) {
    const pulled = await post('/agents/worker/jobs')
    if (pulled === '') continue
    const { id, event } = JSON.parse(pulled)
    if (lines.push(event.data_base64) === 1) setTimeout(() => console.log(lines.splice(0).join('\n')), PRINT_MS)
    await post(`/jobs/${id}/reply`)
  }
}

await Promise.all(Array.from({ length: Number(process.argv[3]) }, work))
