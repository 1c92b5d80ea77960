// Fetches the status and the activity, again and again.
// A proxy may serve the page below a path, with or without a slash at its end.
const BASE = location.origin + location.pathname.replace(/\/?$/, '/')
async function ask(path) {
  const answer = await fetch(BASE + path, {signal: AbortSignal.timeout(5000)})
  if (!answer.ok) throw new Error(answer.status)
  return answer
}

function show(found) {
  busy = found.activity
  showOverview(found)
  showMachines(found)
  showPartitions(found)
}

let heard = 0
async function refresh(known) {
  try {
    show(known ?? await (await ask('status')).json())
    heard = Date.now()
    $('age').textContent = 'Updated every 2 s.'
  } catch (error) {
    const age = heard ? `The information below is from ${clock(heard / 1000)} UTC. ` : ''
    const text = age + 'Restart it, or open the page of another admin node.'
    document.title = 'UNKNOWN – ' + document.title.replace(/^\w+ – /, '')
    showState('UNKNOWN', 'This admin node is not responding', text, text, [])
  }
  setTimeout(refresh, 2000)
}

async function refreshHistory() {
  try {
    history = {time: [], ...await (await ask('activity')).json()}
    draw()
  } catch (error) {}            // the state says so
  setTimeout(refreshHistory, 5000)
}
