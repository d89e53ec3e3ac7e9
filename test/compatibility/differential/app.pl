# The web application of all cases: `perl app.pl VERSION BEHAVIOUR`. `Behaviour` in script.ts lists the behaviours.
# It is in Perl because dozens run concurrently, and a runtime's own startup would look like work to Shoal.
use strict;
use IO::Socket::INET;

my ($version, $behaviour) = @ARGV;
$| = 1;
$SIG{TERM} = sub { exit 0 };
$SIG{CHLD} = 'IGNORE';

exit 3 if $behaviour eq 'crash';
sleep 3600 while $behaviour eq 'silent';
sleep 30 if $behaviour eq 'slow';

# With a volume, the response lists every version that has listened on it, which reveals lost data.
my $body = "v$version";
if (my $data = $ENV{DATA}) {
  chdir $data or die "$data: $!";
  mkdir "v$version";
  $body .= ' data=' . join('+', glob 'v*');
}

# The migration outlasts the default readiness timeout of two minutes.
my $migrated_at = $behaviour eq 'migrating' ? time + 150 : 0;
my $server = IO::Socket::INET->new(LocalPort => 80, Listen => 64, ReuseAddr => 1, Timeout => 1) or die "listen: $!";

sub choose_status {
  my ($path) = @_;
  return 503 if time < $migrated_at;
  return 200 if $path eq '/healthz';
  return $path eq '/login' ? $1 : 302 if $behaviour =~ /^login-(\d+)$/;
  return $behaviour =~ /^\d+$/ ? $behaviour : 200;
}

while (1) {
  print "migrating\n" if time < $migrated_at;
  my $client = $server->accept or next;
  next if fork // 1;
  close $server;
  my (undef, $path) = split ' ', <$client> // exit;
  while (<$client>) { last if /^\r?$/ }
  my $status = choose_status($path);
  my @headers = ('Connection: close', 'Content-Length: ' . length $body);
  push @headers, 'Location: /login' if $status == 302;
  push @headers, 'WWW-Authenticate: Basic realm="app"' if $status == 401;
  print $client join("\r\n", "HTTP/1.1 $status Status", @headers, '', $body);
  exit;
}
