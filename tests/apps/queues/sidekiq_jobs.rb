# The job of the sidekiq producer, loaded by it and by the workers.
require 'sidekiq'
if Sidekiq::VERSION.to_i < 7
  Redis.sadd_returns_boolean = false # else redis-rb 4.8 warns at every job
  Redis.silence_deprecations = true # and at every pop
  ClientError = Redis::BaseError
else
  ClientError = RedisClient::Error
end

sentinels = ENV['PORTS'].split.map { |port| { host: '127.0.0.1', port: port.to_i } }
connection = { url: "redis://mymaster/#{ENV['DB']}", sentinels: sentinels, id: ENV['NAME'] }
Sidekiq.configure_client { |config| config.redis = connection }
Sidekiq.configure_server { |config| config.redis = connection }
Sidekiq.logger.level = Logger::WARN

class Count
  include Sidekiq::Worker

  def self.note(event, numbers) = File.write(ENV['JOURNAL'], numbers.map { |number| "#{event} #{number}\n" }.join, mode: 'a')

  def perform(number) = Count.note('done', [number])
end
