# Increments a counter and pops jobs until its input ends. Prints how often each was acknowledged, and the longest wait
# in milliseconds. Argument: the URL.
require "redis"

runs = true
slowest = 0
threads = ([[:incr, "counter"], [:lpop, "jobs"]] * 5).map do |request|
  redis = Redis.new(url: ARGV[0]).tap(&:ping)
  Thread.new do
    count = 0
    while runs
      start = Time.now
      count += 1 if redis.public_send(*request)
      slowest = [slowest, Time.now - start].max
      sleep 0.02
    end
    count
  end
end
puts "ready"
$stdout.flush
$stdin.read
runs = false
puts [*threads.map(&:value).each_slice(2).to_a.transpose.map(&:sum), (slowest * 1000).round].join(" ")
